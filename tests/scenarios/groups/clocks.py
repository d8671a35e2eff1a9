"""A group whose clock was an hour ahead gives its hash slots away, and takes none. It refuses passed dates."""

import time
from contextlib import ExitStack
from pathlib import Path

from harness.groups import Router, await_move, begin_move, join, move, start_group, text
from harness.processes import attempt, run
from harness.resp import ask
from harness.servers import Server, wait_for


def check_dates(binary: str, ahead: Server, right: Server, dump: Path) -> None:
    """Neither a command nor an import ends a value early. The import does not flush."""
    soon = int(time.time()) + 1800
    for line in ("SET a v EXAT @", "HSETEX {a}h EXAT @ FIELDS 1 f v"):
        words = line.replace("@", str(soon)).split()
        ask(right.address, *words)
        try:
            raise AssertionError(ask(ahead.address, *words))
        except OSError as refusal:
            assert "the cluster's time is" in str(refusal), refusal
        dump.unlink(missing_ok=True)
        run(binary, "redis", "export", text(right), dump)
        for dry in (["--dry-run"], []):
            done = attempt(binary, "redis", "import", dump, text(ahead), "--flush", *dry)
            assert done.returncode in (1, 2) and "expire early" in done.stdout + done.stderr, done
        log = dump.with_suffix(".aof")
        log.write_text(f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words))
        done = attempt(binary, "redis", "import", log, text(ahead), "--flush")
        assert done.returncode == 2 and "expire early" in done.stderr, done
        ask(right.address, "FLUSHALL")


def check(stack: ExitStack, binary: str, directory: Path) -> None:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    assert library, "install libfaketime"
    ahead, right = groups = [start_group(stack, binary, directory / name, 1) for name in ("ahead", "right")]
    join(binary, groups)
    member, router = ahead.members[0], Router(groups)
    command = member.command
    clock = [f"LD_PRELOAD={library}", "FAKETIME=+1h", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
    for prefix in (["env", *clock], []):
        member.kill()
        member.command = [*prefix, *command]
        member.start()
        member.wait()
        router.insist("SET", "a", "kept", "EX", 600)
    wait_for("healthy groups", lambda: "cluster_slots_ok:16384" in (member.try_ask("CLUSTER", "INFO") or ""))
    with Server(binary, directory / "plain") as plain:
        check_dates(binary, member, plain, directory / "dump")
    move(ahead, right, 15495, 15495)
    assert router.ask("GET", "a") == "kept"
    wait_for("healthy groups", lambda: "cluster_slots_ok:16384" in (right.leader().try_ask("CLUSTER", "INFO") or ""))
    back = await_move(right, begin_move(right, ahead, 15495, 15495))
    assert back["state"] == "failed" and "replace that group" in back["message"], back
    run(binary, "group", "remove", text(member))
    assert right.leader().try_ask("GET", "a") == "kept"
