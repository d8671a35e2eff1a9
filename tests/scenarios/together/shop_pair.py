"""A leading and a following shop under load, and their faults. Each fault ends with the repair that the manual gives."""

import json
import random
import re
import secrets
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from checks import PATIENCE, check, hold, soon
from harness.processes import run, spawn, stop
from machine import Disk, cut
from shops import CUSTOMERS, Customers, Order, Shop

INHERITED = 1000


class Pair:
    def __init__(self, program: Path, binary: Path) -> None:
        Path("key").write_text(secrets.token_hex(32))
        Path("key").chmod(0o600)
        self.binary, self.archive = binary, Disk(Path("archive").resolve())
        self.leader, self.follower = self.members = [Shop(program, number) for number in (1, 2)]
        self.histories: list[list[Order]] = [[] for _ in range(CUSTOMERS)]
        self.clients = [Customers(f"client-{at}", lambda: self.leader, self.histories) for at in range(4)]
        self.restarting = [
            self.kill_the_leader, self.kill_the_follower, self.kill_both, self.kill_on_a_full_disk, self.fail_over,
            self.lose_the_leaders_disk, self.lose_the_followers_disk, self.restart_in_turn, self.restore_the_site,
        ]
        self.sparing = [
            self.cut_the_link, self.slow_down_a_shop, self.fill_the_leaders_disk, self.fill_the_followers_disk,
            self.fill_the_archive, self.back_up, self.try_a_restore,
        ]

    def tool(self, *arguments: object) -> str:
        return run(self.binary, "--key-file=key", *arguments)

    def upgrade_from(self, earlier: Path) -> None:
        """An earlier server has the store. An encrypted shop follows it, and takes over."""
        old = self.leader.directory
        Path("rows.tsv").write_text("".join(f"{at}\t{at}\n" for at in range(INHERITED)))
        run(earlier, "create", old, "--shards=2", "--log-size=8M", "--table=keys", "--kind=cask")
        run(earlier, "load", old, "keys", "rows.tsv")
        server = spawn("earlier", earlier, "serve", old, "--listen=127.0.0.1:6379", f"--replicate={self.leader.peer}")
        self.follow()
        self.follower.ask("current")
        check(stop(server, PATIENCE) == 0, "the earlier server has failed")
        self.leader.wipe()
        self.promote()
        for client in self.clients:
            client.start()

    def lead(self) -> None:
        self.leader.start(f"lead {self.leader.peer}")

    def follow(self) -> None:
        self.follower.start(f"follow {self.leader.peer}")

    def promote(self) -> None:
        self.follower.ask(f"lead {self.follower.peer}")
        self.leader, self.follower = self.follower, self.leader
        self.follow()

    def acknowledged(self) -> list[int]:
        return [max((it.number or 0 for it in history), default=0) for history in self.histories]

    def audit(self, shop: Shop, command: str, acknowledged: list[int]) -> None:
        found = shop.ask(command)
        has_all = all(placed >= number for placed, number in zip(found["placed"], acknowledged, strict=True))
        check(has_all and found["inherited"] == INHERITED, f"{command} of {shop.name} has {found}, but {acknowledged} were acknowledged")

    def await_orders(self) -> None:
        goals = [(client, client.steps + 50) for client in self.clients]
        soon("more orders of each client", lambda: all(client.steps >= goal for client, goal in goals))

    def await_refusals(self) -> None:
        goals = [(client, client.errors + 2) for client in self.clients]
        soon("the fault to reach each client", lambda: all(client.errors >= goal for client, goal in goals))

    def recover(self) -> None:
        self.await_orders()
        for shop in self.members:
            self.audit(shop, "audit", self.acknowledged())
        soon("the archive", lambda: self.leader.ask("upload"))
        for aside in json.loads(self.tool("--json", "aside", self.follower.directory)):
            self.tool("aside", self.follower.directory, "--remove", Path(aside["path"]).name, "--yes")

    @contextmanager
    def paused(self) -> Iterator[None]:
        for client in self.clients:
            with client.stepping:
                client.is_paused = True
        yield
        for client in self.clients:
            client.is_paused = False

    @contextmanager
    def full(self, shop: Shop) -> Iterator[None]:
        """Takes all space that the store frees, until a client is refused."""
        errors = sum(client.errors for client in self.clients)

        def is_refused() -> bool:
            shop.disk.fill(0)
            return sum(client.errors for client in self.clients) > errors

        soon(f"the full disk of {shop.name} to show", is_refused)
        hold(random.uniform(0, 3))
        yield
        shop.disk.free()

    def close(self, shop: Shop) -> None:
        shop.ask("close")
        shop.kill()
        self.tool("check", shop.directory)

    def kill_the_leader(self) -> None:
        self.leader.kill()
        self.lead()

    def kill_the_follower(self) -> None:
        self.follower.kill()
        hold(random.uniform(0, 3))
        self.follow()

    def kill_both(self) -> None:
        self.follower.kill()
        self.kill_the_leader()
        self.follow()

    def kill_on_a_full_disk(self) -> None:
        with self.full(self.leader):
            self.leader.kill()
        self.lead()

    def fail_over(self) -> None:
        """The former leader returns with orders that nobody acknowledged."""
        with cut(self.leader.host, ["127.0.0.1"]):
            self.await_refusals()
            self.leader.kill()
            self.promote()

    def lose_the_leaders_disk(self) -> None:
        self.leader.kill()
        self.leader.wipe()
        self.promote()

    def lose_the_followers_disk(self) -> None:
        self.follower.kill()
        self.follower.wipe()
        self.follow()

    def restart_in_turn(self) -> None:
        self.close(self.follower)
        self.follow()
        self.await_orders()
        self.close(self.leader)
        self.promote()

    def restore_the_site(self) -> None:
        # An archive may lack the last second.
        with self.paused():
            self.leader.ask("upload")
            for shop in self.members:
                shop.kill()
                shop.wipe()
        self.leader.start("close")
        self.audit(self.leader, f"restore {self.leader.directory}", self.acknowledged())
        self.leader.ask(f"lead {self.leader.peer}")
        try:
            check(not self.leader.ask("upload"), "the archive accepts a restored store without a take-over")
        except OSError as refusal:
            self.tool("archive", "take-over", "archive/objects", *re.findall(r"take-over \S+ ([\w-]+)", str(refusal)))
        self.follow()

    def cut_the_link(self) -> None:
        with cut(self.leader.host, ["127.0.0.1"]):
            self.await_refusals()

    def slow_down_a_shop(self) -> None:
        shop = random.choice(self.members)
        for _ in range(5):
            shop.process.send_signal(signal.SIGSTOP)
            hold(random.uniform(0, 2.5))
            shop.process.send_signal(signal.SIGCONT)
            hold(0.1)

    def fill_the_leaders_disk(self) -> None:
        with self.full(self.leader):
            pass

    def fill_the_followers_disk(self) -> None:
        with self.full(self.follower):
            pass

    def fill_the_archive(self) -> None:
        for _ in range(4):
            self.archive.fill(0)
            self.await_orders()
        self.archive.free()

    def back_up(self) -> None:
        self.audit(random.choice(self.members), "backup trial", self.acknowledged())
        shutil.rmtree("trial")

    def try_a_restore(self) -> None:
        acknowledged = self.acknowledged()
        self.leader.ask("upload")
        self.audit(self.follower, "restore trial", acknowledged)
        shutil.rmtree("trial")
