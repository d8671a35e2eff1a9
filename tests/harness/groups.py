"""Groups that share hash slots, and a client that follows their redirections."""

import random
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from . import resp
from .ports import reserve_port
from .processes import run
from .servers import Group, Server, wait_for

# Errors after which a command has not run.
NO_EFFECT = ("TRYAGAIN", "LOADING", "CLUSTERDOWN")


def text(server: Server) -> str:
    return f"127.0.0.1:{server.port}"


def start_group(
    stack: ExitStack, binary: str, directory: Path, size: int, *options: str, store: Path | None = None
) -> Group:
    """Starts a new group. Its members may not answer yet."""
    own = ["--redis-cluster", "--cluster-founding-delay", "0s", *options]
    if size == 1:
        secret = directory.with_suffix(".secret")
        secret.touch(0o600)
        secret.write_text("a secret that members share")
        own += ["--cluster", f"127.0.0.1:{reserve_port()}", "--cluster-secret-file", str(secret)]
    group = Group(binary, directory, [own] * size, store)
    stack.callback(group.__exit__)
    return group


def join(binary: str, groups: list[Group]) -> None:
    for group in groups:
        for member in group.members:
            member.wait()
    for group in groups[1:]:
        run(binary, "group", "add", text(groups[0].leader()), text(group.leader()))


def newest_move(group: Group) -> dict[str, Any]:
    """The newest move from a group; empty while it has no leader."""
    for member in group.members:
        if member.leads():
            moves = [
                dict(zip(it[::2], it[1::2], strict=True)) for it in member.try_ask("CLUSTER", "GETSLOTMIGRATIONS") or []
            ]
            return next((move for move in moves if move["operation"] == "EXPORT"), {"name": ""})
    return {}


def begin_move(source: Group, target: Group, first: int, last: int) -> str:
    """Returns the name of the previous move, for `await_move`. The request may be lost with its leader."""
    before = wait_for("a leader", lambda: newest_move(source))["name"]
    node = wait_for("the target", lambda: target.leader().try_ask("CLUSTER", "MYID"))

    def is_sent() -> bool:
        try:
            resp.ask(source.leader().address, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", node)
        except OSError as error:
            return "does not answer" not in str(error) and "Unknown node" not in str(error)
        return True

    wait_for("the source to take the request", is_sent)
    return before


def await_move(source: Group, before: str) -> dict[str, Any]:
    """Returns the move after `before` when it has ended, or the state `lost` if there is none."""
    lost_at = time.monotonic() + 8

    def ended() -> dict[str, Any] | None:
        move = newest_move(source)
        if move.get("name") == before:
            return {"state": "lost", "message": ""} if time.monotonic() > lost_at else None
        return move if move.get("state") in ("success", "failed", "cancelled") else None

    return wait_for("the end of a move", ended, 600)


def move(source: Group, target: Group, first: int, last: int) -> None:
    ended = await_move(source, begin_move(source, target, first, last))
    if ended["state"] != "success":
        raise RuntimeError(f"a move has not succeeded: {ended}")


class Router:
    """Sends each command to any member of its key's owner. It repeats only those that have not run."""

    def __init__(self, groups: list[Group]) -> None:
        self.groups, self.at = [[member.address for member in group.members] for group in groups], 0
        self.connections: dict[int, resp.Connection] = {}

    def ask(self, *words: object) -> Any:
        """Raises OSError if the outcome is unknown, and RuntimeError for any other error."""
        end = time.monotonic() + 120
        while time.monotonic() < end:
            if self.at not in self.connections:
                with suppress(OSError):
                    self.connections[self.at] = resp.Connection(random.choice(self.groups[self.at]), 100)
                continue
            try:
                return self.connections[self.at].ask(*words)
            except OSError as error:
                code, *rest = str(error).split(" ")
                if code == "MOVED":
                    port = int(rest[1].rpartition(":")[2])
                    self.at = next(at for at, group in enumerate(self.groups) if ("127.0.0.1", port) in group)
                    continue
                self.connections.pop(self.at).close()
                if code not in NO_EFFECT:
                    if code.isupper() and code != "UNKNOWN":
                        raise RuntimeError(f"{words[:2]}: {error}") from error
                    raise
                time.sleep(0.02)
        raise RuntimeError(f"no group has run {words[:2]}")

    def insist(self, *words: object) -> Any:
        """For a command that may run twice."""
        for _ in range(100):
            with suppress(OSError):
                return self.ask(*words)
        raise RuntimeError(f"no answer to {words[:2]}")
