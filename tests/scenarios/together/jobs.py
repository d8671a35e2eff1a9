"""Runs the producer and the workers of jobs.js, and checks that each acknowledged job runs."""

import socket
from bisect import bisect
from pathlib import Path

from checks import check, guards, soon
from harness.processes import spawn
from ledgers import SLACK, Ledger
from members import HOSTS
from wire import TIMEOUT, Redis, password_of

PROGRAM = Path(__file__).resolve().with_suffix(".js")
PORT = 4000
# Each worker adds the number and the time of each finished job to its file.
FILES = [Path("worker-1.done"), Path("worker-2.done")]


def runs() -> list[tuple[int, float]]:
    lines = [line for file in FILES for line in file.read_text().split("\n")[:-1]]
    return [(int(number), float(at)) for number, at in map(str.split, lines)]


class Jobs(Ledger[socket.socket]):
    def __init__(self) -> None:
        super().__init__("BullMQ jobs", 0.15)

    def start(self) -> None:
        command = ["node", PROGRAM, ",".join(HOSTS), password_of("jobs")]
        processes = [spawn("producer", *command, "push", PORT)]
        for file in FILES:
            file.touch()
            processes.append(spawn(file.stem, *command, "work", file))
        guards.append(lambda: check(all(it.poll() is None for it in processes), "a process of BullMQ has ended"))
        super().start()

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", PORT), TIMEOUT)

    def write(self, connection: socket.socket, number: int) -> None:
        connection.sendall(b"%d\n" % number)
        if (answer := connection.makefile().readline()) != "added\n":
            raise OSError(answer)

    def unfinished(self, count: int, until: float | None = None) -> set[int]:
        return set(range(1, count + 1)) - {number for number, at in runs() if until is None or at <= until + SLACK}

    def audit(self, host: str, since: float, until: float | None) -> None:
        redis, count = Redis(host, "jobs"), bisect(self.answered, since - SLACK)
        absent = {number for number in self.unfinished(count, until) if not redis.ask("EXISTS", f"bull:jobs:job-{number}")}
        lost = absent & self.unfinished(count, until)
        check(not lost, f"the jobs {lost} have neither run nor are they stored")

    def drain(self) -> None:
        def have_run() -> bool:
            if left := self.unfinished(len(self.answered)):
                raise OSError(f"the jobs {left} have not run")
            return True

        soon("all acknowledged jobs", have_run)
