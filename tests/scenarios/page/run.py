"""Tests the status page in headless Chromium: run.py BINARY SCREENSHOTS [SCENARIO..].

Needs Playwright, and `chromium` on the path. Listens on 127.0.0.1.
"""

import re
import shlex
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
import staged
from browser import LOST, TAG, new_tab
from harness import processes, resp
from harness.groups import join, move, start_group
from harness.ports import reserve_port
from harness.servers import Group, Server, wait_for
from playwright.sync_api import expect

BINARY, SCREENSHOTS = str(Path(sys.argv[1]).resolve()), Path(sys.argv[2])
SECRET = "private-secret-of-clients"


def with_page(*options: str) -> list[str]:
    return ["--metrics", f"127.0.0.1:{reserve_port()}", *options]


def option(server: Server, name: str) -> str:
    return server.command[server.command.index(name) + 1]


def url(server: Server) -> str:
    return f"http://{option(server, '--metrics')}/"


@contextmanager
def load(server: Server, secret: str | None = None) -> Iterator[None]:
    """Writes and reads during the block."""
    done = threading.Event()

    def work() -> None:
        with closing(resp.Connection(server.address)) as client:
            if secret:
                client.ask("AUTH", secret)
            for number in range(50_000):
                client.ask("SET", f"private-key-{number}", "private-value" * 20)
                for _ in range(3):
                    client.ask("GET", f"private-key-{number}")
                if done.wait(0.01):
                    return

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def single(root: Path) -> None:
    """A server with a secret, an archive and a table named like a tag is healthy, is lost, and returns."""
    processes.run(BINARY, "create", root / "db", "--table", TAG, "--kind", "cask")
    processes.run(BINARY, "put", root / "db", TAG, "private-key", "private-value")
    (root / "secret").touch(0o600)
    (root / "secret").write_text(SECRET)
    options = with_page("--secret-file", f"{root}/secret", "--archive", f"{root}/an archive", "--backups", "backups")
    server = Server(BINARY, root / "server", *options, store=root / "db")
    try:
        wait_for("the server", lambda: server.try_ask("AUTH", SECRET))
        with new_tab(url(server), SCREENSHOTS) as tab:
            tab.open()
            tab.await_verdict("Healthy")
            expect(tab.find("#tables")).to_contain_text(TAG)
            with load(server, SECRET):
                expect(tab.find("#rate .legend")).to_contain_text(re.compile(r"reads [1-9].*writes [1-9]"))
                expect(tab.find("#latency .legend")).to_contain_text(re.compile(r"reads \d.*writes \d"))
                command = shlex.split(tab.find("#restore .command").inner_text())
                tab.look("single")
            processes.run(BINARY, *command[1:], cwd=root)
            assert processes.run(BINARY, "get", root / "restored", TAG, "private-key") == "private-value\n"

            tab.may_lose_server = True
            server.kill()
            tab.await_verdict(LOST)
            assert "healthy" not in tab.find("body").inner_text().lower()
            tab.look("lost")
            server.start()
            tab.await_verdict("Healthy")
            expect(tab.find(".stale")).to_have_count(0)
    finally:
        server.kill()


def followers(root: Path) -> None:
    """A leader shows its followers by shard, and a follower shows that it has lost its leader."""
    processes.run(BINARY, "create", root / "db", "--shards", 8, "--log-size", "16M")
    source = f"127.0.0.1:{reserve_port()}"
    with (
        Server(BINARY, root / "leader", *with_page("--replicate", source), store=root / "db") as leader,
        Server(BINARY, root / "first", *with_page("--leader-addr", source)) as follower,
        Server(BINARY, root / "second", "--leader-addr", source),
    ):
        with new_tab(url(leader), SCREENSHOTS) as tab, load(leader):
            tab.open()
            expect(tab.find(".server.follower .shards g")).to_have_count(2 * 8)
            expect(tab.find(".server.leader")).to_contain_text("this server")
            tab.await_verdict("Healthy")
            tab.await_update()
            tab.look("leader")
        with new_tab(url(follower), SCREENSHOTS) as tab:
            tab.open()
            tab.await_verdict("Healthy")
            expect(tab.find(".server.follower")).to_contain_text("this server")
            leader.kill()
            expect(tab.find(".server.unreachable")).to_have_count(1)
            expect(tab.find("#problems")).to_contain_text("Next step")
            tab.look("follower")


def failover(root: Path) -> None:
    """One tab stays open while a cluster loses its leader, then its majority, and recovers."""
    with Group(BINARY, root / "cluster", [with_page("--archive", f"{root}/archive") for _ in range(3)]) as cluster:
        leader = cluster.leader()
        watched, third = (member for member in cluster.members if member is not leader)
        with new_tab(url(watched), SCREENSHOTS) as tab:
            tab.open()
            with load(watched):
                tab.await_verdict("Healthy")
                expect(tab.find(".server.follower")).to_have_count(2)
                expect(tab.find("#resources tbody tr")).to_have_count(3)
                expect(tab.find("#restore .command")).to_be_visible()
                tab.look("cluster")

            leader.kill()
            dead = option(leader, "--advertise")
            expect(tab.find(".server.unreachable b")).to_have_text(dead)
            shown = tab.find(".server.leader b")
            wait_for("the new leader", lambda: shown.all_inner_texts() == [option(cluster.leader(), "--advertise")])
            tab.await_verdict("Degraded")
            expect(tab.find("#problems")).to_contain_text(dead)
            tab.look("failover")

            third.kill()
            tab.await_verdict("Failing")
            expect(tab.find(".server.unreachable")).to_have_count(2)
            tab.look("no-majority")

            leader.start()
            third.start()
            tab.await_verdict("Healthy")
            expect(tab.find("#problems")).to_have_count(0)


def groups(root: Path) -> None:
    """One group's page lists both groups, and shows the loss of the other one and of its own majority."""
    with ExitStack() as stack:
        first = Group(BINARY, root / "first", [with_page("--redis-cluster") for _ in range(3)])
        stack.callback(first.__exit__)
        second = start_group(stack, BINARY, root / "second", 1)
        join(BINARY, [first, second])
        move(first, second, 0, 383)
        with new_tab(url(first.members[0]), SCREENSHOTS) as tab:
            tab.open()
            rows = tab.find("#groups tbody tr")
            expect(rows).to_contain_text(["16,000", "384"])
            expect(rows.first).to_contain_text("this group")
            tab.look("groups")
            second.leader().kill()
            expect(rows.last).to_contain_text("unreachable")
            expect(tab.find("#problems")).to_contain_text("Next step")
            expect(rows).to_have_class(["", "failing"])
            tab.look("lost-group")
            for member in first.members[1:]:
                member.kill()
            expect(tab.find(".server").first).to_contain_text("No leader")
            expect(rows.first.locator("td")).to_contain_text(["no leader", "none", "1 of 3"])
            expect(rows.first).to_have_class("failing")
            tab.look("leaderless-group")


def made_up(root: Path) -> None:
    with Server(BINARY, root / "server", *with_page()) as server:
        staged.check(url(server), SCREENSHOTS)


def main() -> None:
    processes.exit_on_signals()
    scenarios = {it.__name__: it for it in [single, followers, failover, groups, made_up]}
    for name in sys.argv[3:] or scenarios:
        with tempfile.TemporaryDirectory() as root:
            scenarios[name](Path(root))
        print(f"{name}: passed", flush=True)


if __name__ == "__main__":
    main()
