"""Servers and clusters on reserved ports of 127.0.0.1, for the scripts of tests/ and bench/."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self, TypeVar

from . import resp
from .ports import reserve_port
from .processes import kill, spawn

T = TypeVar("T")


def wait_for(what: str, look: Callable[[], T | None], seconds: float = 120) -> T:
    """Polls until `look` returns a true value, and returns it."""
    end = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > end:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.05)
    return found


class Server:
    """A process of slotcask, or of a binary that is named `redis-server` or `valkey-server`."""

    def __init__(self, binary: str, directory: Path, *options: str, store: Path | None = None) -> None:
        """Starts the server. The directory `store` is moved to become its store."""
        self.binary, self.directory, self.port = binary, directory, reserve_port()
        self.address = ("127.0.0.1", self.port)
        directory.mkdir(parents=True)
        if store:
            store.rename(directory / "db")
        self.command = [binary, *self.arguments(), *options]
        self.start()

    def arguments(self) -> list[str]:
        if Path(self.binary).name in ("redis-server", "valkey-server"):
            return ["--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        return ["serve", "db", "--listen", f"127.0.0.1:{self.port}"]

    def start(self) -> None:
        self.process = spawn(self.directory / "server", *self.command, cwd=self.directory)

    def log(self) -> str:
        return (self.directory / "server.log").read_text(errors="replace")

    def try_ask(self, *words: object) -> Any:
        """Returns None for an error reply, and if the server does not answer."""
        try:
            return resp.ask(self.address, *words, timeout=10)
        except OSError:
            return None

    def leads(self) -> bool:
        return "role:master" in (self.try_ask("INFO", "replication") or "")

    def wait(self) -> None:
        def answers() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError(f"the server has ended:\n{self.log()}")
            return isinstance(self.try_ask("DBSIZE"), int)

        wait_for("the server to answer", answers)

    def kill(self) -> None:
        kill(self.process)

    def __enter__(self) -> Self:
        try:
            self.wait()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class Group:
    """A cluster with one member for each list of options. A single list gives a plain server."""

    def __init__(self, binary: str, directory: Path, options: list[list[str]], store: Path | None = None) -> None:
        """Starts the members. The first one gets `store`."""
        directory.mkdir(parents=True)
        if len(options) > 1:
            secret = directory / "secret"
            secret.touch(0o600)
            secret.write_text("a secret that members share")
            peers = [f"127.0.0.1:{reserve_port()}" for _ in options]
            shared = ["--cluster", ",".join(peers), "--cluster-secret-file", str(secret)]
            options = [[*own, *shared, "--advertise", peer] for own, peer in zip(options, peers, strict=True)]
        self.members = [
            Server(binary, directory / f"member-{at}", *own, store=store if at == 0 else None)
            for at, own in enumerate(options)
        ]

    def leader(self) -> Server:
        return wait_for("a leader", lambda: [member for member in self.members if member.leads()])[0]

    def kill_leader(self) -> None:
        """Kills the leader, waits for the next one, and starts the killed member again."""
        killed = self.leader()
        killed.kill()
        if len(self.members) > 1:
            self.leader()
        killed.start()
        killed.wait()

    def __enter__(self) -> Self:
        try:
            for member in self.members:
                member.wait()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            member.kill()


class Cluster(Group):
    """Three members, each with a port for Sentinel clients."""

    def __init__(self, binary: str, directory: Path) -> None:
        self.sentinels = [reserve_port() for _ in range(3)]
        super().__init__(binary, directory, [["--sentinel", f"127.0.0.1:{port}"] for port in self.sentinels])
