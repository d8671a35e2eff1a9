"""The loss of one group, and of all. Three groups own the keys a, b and c in the end; the first had them all."""

import json
import shutil
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from harness.groups import Router, join, move, start_group, text
from harness.processes import attempt, run
from harness.servers import Group, wait_for

HASH_SLOTS = {"a": 15495, "b": 3300, "c": 7365}


class Site:
    def __init__(self, stack: ExitStack, binary: str, directory: Path) -> None:
        self.stack, self.binary, self.directory, self.starts = stack, binary, directory, 0
        self.groups = [self.start(f"archive-{at}") for at in range(3)]
        join(binary, self.groups)
        self.ids = [group.leader().try_ask("CLUSTER", "MYSHARDID")[:16] for group in self.groups]

    def start(self, archive: str, *options: str, store: Path | None = None) -> Group:
        """Each start has new addresses."""
        self.starts += 1
        place, url = self.directory / f"group-{self.starts}", str(self.directory / archive)
        return start_group(self.stack, self.binary, place, 3, "--archive", url, *options, store=store)

    def archived(self, archives: list[str]) -> str:
        """Waits until the archives have all writes so far, and returns that time."""
        time.sleep(0.1)
        now = datetime.now(UTC)

        def are_past() -> bool:
            for group in self.groups:
                group.leader().try_ask("ACL", "SETUSER", "clock", "resetkeys", f"~{time.time()}")
            lists = [attempt(self.binary, "--json", "archive", "list", self.directory / it).stdout for it in archives]
            spans = [json.loads(it or "{}").get("spans") for it in lists]
            return all(it and datetime.fromisoformat(it[-1]["to"]) > now for it in spans)

        wait_for("the archives", are_past)
        return now.isoformat(timespec="milliseconds").replace("+00:00", "Z")

    def recover(self, status: int, *options: str) -> set[tuple[str, str, int]]:
        """Returns the fault, the hash slots and the owner of each finding."""
        done = attempt(self.binary, "--json", "group", "recover", *(text(it.leader()) for it in self.groups), *options)
        assert done.returncode == status, done
        return {
            (it["fault"], it["hash_slots"], self.ids.index(it["owner"])) for it in json.loads(done.stdout)["findings"]
        }

    def read(self) -> list[Any]:
        router = Router(self.groups)
        return [router.ask("GET", key) for key in HASH_SLOTS]

    def expect_down(self, group: Group) -> None:
        for member in group.members:
            wait_for("a restored group", lambda it=member: isinstance(it.try_ask("DBSIZE"), int), 300)
            assert all(member.try_ask("EXISTS", key) is None for key in HASH_SLOTS), "a restored group serves"


def check(stack: ExitStack, binary: str, directory: Path) -> None:
    site = Site(stack, binary, directory)
    archives, router = [f"archive-{at}" for at in range(3)], Router(site.groups)
    for key in HASH_SLOTS:
        router.ask("SET", key, "old")
    before = site.archived(archives)
    for at in (0, 2):
        shutil.copytree(
            directory / archives[at], directory / f"stalled-{at}", ignore=shutil.ignore_patterns(".*", "*#*")
        )
    for at, key in ((1, "b"), (2, "c")):
        move(site.groups[0], site.groups[at], HASH_SLOTS[key], HASH_SLOTS[key])
        router.ask("SET", key, "new")

    # The first group returns to a time at which it had all keys.
    site.groups[0].__exit__()
    run(binary, "restore", directory / archives[0], directory / "restored", "--at", before)
    archives[0] = "archive-0-again"
    site.groups[0] = site.start(archives[0], store=directory / "restored")
    site.expect_down(site.groups[0])
    assert site.recover(0, "--assign") == {("two_owners", "3300", 1), ("two_owners", "7365", 2)}
    assert site.read() == ["old", "new", "new"]

    # All are lost, and restore themselves. The archives of two have stalled before the moves.
    site.archived(archives)
    for group in site.groups:
        group.__exit__()
    site.groups = [site.start(it, "--restore-if-empty") for it in ("stalled-0", archives[1], "stalled-2")]
    for group in site.groups:
        site.expect_down(group)
    findings = {("two_owners", "3300", 1), ("no_owner", "7365", 0)}
    assert site.recover(1) == findings
    site.expect_down(site.groups[1])
    assert site.recover(0, "--assign") == findings
    assert site.read() == ["old", "new", "old"]
    move(site.groups[0], site.groups[2], 0, 3000)
    wait_for(
        "valkey-cli's check",
        lambda: attempt("valkey-cli", "--cluster", "check", text(site.groups[0].leader())).returncode == 0,
    )
