"""Processes of the embedded program in tests/shop, and their customers."""

import json
import shutil
import socket
import time
from bisect import bisect_right
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, TextIO

from checks import PATIENCE, check, guards, soon
from client import Client
from harness.processes import kill, spawn
from machine import Disk

CUSTOMERS = 4


def ask(connection: TextIO, line: str) -> Any:
    print(line, file=connection, flush=True)
    word, _, rest = connection.readline().partition(" ")
    if word != "ok":
        raise OSError(f"{line}: {rest or 'the connection was closed'}")
    return json.loads(rest)


class Shop:
    def __init__(self, program: Path, number: int) -> None:
        self.program, self.name, self.port = program, f"shop-{number}", 7000 + number
        # Replication has its own host, so that a partition spares the customers.
        self.host = f"127.0.0.{10 + number}"
        self.peer = f"{self.host}:7379"
        self.disk = Disk(Path(self.name).resolve())
        self.directory, self.is_running = self.disk.path / "db", False
        guards.append(lambda: check(not self.is_running or self.process.poll() is None, f"{self.name} has ended"))

    def connect(self) -> TextIO:
        with socket.create_connection(("127.0.0.1", self.port), timeout=PATIENCE) as connection:
            return connection.makefile("rw")

    def ask(self, line: str) -> Any:
        with self.connect() as connection:
            return ask(connection, line)

    def start(self, first: str) -> Any:
        self.process = spawn(self.name, self.program, self.directory, "archive/objects", "key", f"127.0.0.1:{self.port}")
        self.is_running = True
        soon(f"the port of {self.name}", self.connect).close()
        return self.ask(first)

    def kill(self) -> None:
        check(self.process.poll() is None, f"{self.name} has ended")
        self.is_running = False
        kill(self.process, PATIENCE)

    def wipe(self) -> None:
        shutil.rmtree(self.directory)


class Order(NamedTuple):
    began: float
    ended: float
    # None if the outcome is unknown.
    number: int | None


def violation(history: list[Order]) -> Order | None:
    """Checks the history of one counter. Returns the first order that no linearization explains."""
    unknown = sorted(it.began for it in history if it.number is None)
    answered = sorted((it.number, it) for it in history if it.number is not None)
    last, began = 0, 0.0
    for count, (number, order) in enumerate(answered, 1):
        # Each lower number belongs to an order that began before this one ended.
        if number <= last or order.ended < began or number - count > bisect_right(unknown, order.ended):
            return order
        last, began = number, max(began, order.began)
    return None


def check_canaries() -> None:
    check(not violation([Order(0, 1, None), Order(2, 5, 3), Order(3, 4, 2)]), "a right history is refused")
    for wrong in [(1, 1), (2, 1), (2, None)]:
        check(violation([Order(0, 1, wrong[0]), Order(2, 3, wrong[1])]), f"the wrong history {wrong} passes")


class Customers(Client[TextIO]):
    def __init__(self, name: str, leader: Callable[[], Shop], histories: list[list[Order]]) -> None:
        super().__init__(name, pause=0.03)
        self.leader, self.histories = leader, histories

    def connect(self) -> TextIO:
        return self.leader().connect()

    def step(self, connection: TextIO) -> None:
        customer, began, number = self.random.randrange(CUSTOMERS), time.monotonic(), None
        try:
            number = ask(connection, f"order {customer}")
        finally:
            self.histories[customer].append(Order(began, time.monotonic(), number))
