#!/usr/bin/env -S python3 -B
"""Counts the server's instructions and logged bytes per Redis command, and compares them with recorded values.

The server is stopped while its clients send, so it finds the same commands waiting on a busy machine as on a quiet one.
"""

import argparse
import os
import random
import re
import signal
import sys
import tempfile
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))
from harness.ports import reserve_port
from harness.processes import environment, exit_on_signals, run, spawn
from harness.resp import Connection
from harness.servers import Server, wait_for

CLIENTS = 50
ELEMENTS = 100_000
KEYS = 10_000
# A count may be this much above its recorded value, in percent.
TOLERANCE = 3
COLUMNS = ["instructions", "logged bytes"]
# Those of redis-benchmark, but HSET changes its value.
COMMANDS = [
    "GET key:{key:012}",
    "SET key:{key:012} xxx",
    "LPUSH mylist xxx",
    "HSET myhash element:{element:012} {value:03}",
    "ZADD myzset {score:012} element:{element:012}",
]
# For each length of a pipeline, the number of pipelines that each client sends in one sample.
BURSTS = {1: 8, 16: 1}
# A count is the median of these, because a single sample may meet upkeep.
SAMPLES = 5

Counts = dict[str, list[int]]


class Counted(Server):
    """A server under callgrind."""

    def start(self) -> None:
        self.metrics_port, self.marks = reserve_port(), 0
        os.mkfifo(self.directory / "marks")
        self.pipe = os.open(self.directory / "marks", os.O_RDWR)
        library = self.directory / "served.so"
        run("cc", "-O2", "-shared", "-fPIC", "-pthread", "-o", library, Path(__file__).with_suffix(".c"))
        self.process = spawn(
            self.directory / "server",
            *("valgrind", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=profile", "--vgdb=no"),
            *self.command,
            *("--threads", 1, "--no-io-uring", "--value-cache", "256M", "--metrics", f"127.0.0.1:{self.metrics_port}"),
            cwd=self.directory,
            env=environment() | {"LD_PRELOAD": str(library)},
        )

    def wait_for_state(self, state: str) -> None:
        """Waits until all threads sleep (S) or are stopped (T)."""

        def is_reached() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError(f"the server has ended:\n{self.log()}")
            try:
                return all(
                    f") {state} " in it.read_text() for it in Path(f"/proc/{self.process.pid}").glob("task/*/stat")
                )
            except (FileNotFoundError, ProcessLookupError):
                return False  # A thread has just ended.

        wait_for(f"the state {state}", is_reached)

    def instructions(self) -> int:
        """Returns the instructions of all threads since the last call."""
        self.wait_for_state("S")
        os.write(self.pipe, b".")
        self.marks += 1
        profile = self.directory / f"profile.{self.marks}"
        wait_for("a profile", profile.exists)
        return int(wait_for("its total", lambda: re.search(r"\ntotals: (\d+)\n", profile.read_text()))[1])

    def logged(self) -> int:
        """Returns the bytes of all flushes of the log."""
        with closing(HTTPConnection("127.0.0.1", self.metrics_port, timeout=120)) as connection:
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        (total,) = re.findall(r"slotcask_flush_bytes_sum\S* (\d+)", metrics)
        return int(total)


def fill(client: Connection, draws: random.Random) -> None:
    for first in range(0, ELEMENTS, 1000):
        numbers = range(first, first + 1000)
        client.ask("HSET", "myhash", *(word for at in numbers for word in (f"element:{at:012}", "xxx")))
        scored = ((draws.randrange(ELEMENTS), f"element:{at:012}") for at in numbers)
        client.ask("ZADD", "myzset", *(word for pair in scored for word in pair))
        client.ask("LPUSH", "mylist", *("xxx" for _ in numbers))
        if first < KEYS:
            client.ask("MSET", *(word for at in numbers for word in (f"key:{at:012}", "xxx")))
    # These reads fill the cache.
    client.ask("MGET", *(f"key:{at:012}" for at in range(KEYS)))


def request(command: str, draws: random.Random) -> bytes:
    limits = {"key": KEYS, "element": ELEMENTS, "score": ELEMENTS, "value": 1000}
    words = command.format(**{name: draws.randrange(limit) for name, limit in limits.items()}).split()
    return (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()


def measure(server: Counted) -> Counts:
    clients, draws = [Connection(server.address, 120) for _ in range(CLIENTS)], random.Random(1)

    def sample(command: str, pipeline: int) -> tuple[float, float]:
        logged = server.logged()
        server.instructions()
        for _ in range(BURSTS[pipeline]):
            server.wait_for_state("S")
            server.process.send_signal(signal.SIGSTOP)
            server.wait_for_state("T")
            for client in clients:
                client.socket.sendall(b"".join(request(command, draws) for _ in range(pipeline)))
            server.process.send_signal(signal.SIGCONT)
            for client in clients * pipeline:
                client.reply()
        count = BURSTS[pipeline] * CLIENTS * pipeline
        return server.instructions() / count, (server.logged() - logged) / count

    fill(clients[0], draws)
    counts = {}
    for command in COMMANDS:
        for pipeline in BURSTS:
            samples = [sample(command, pipeline) for _ in range(SAMPLES)]
            counts[f"{command.split()[0]} P{pipeline}"] = [round(median(it)) for it in zip(*samples, strict=True)]
    return counts


def table(counts: Counts) -> str:
    rows = {"command": COLUMNS, **counts}
    return "".join(f"{name:10}" + "".join(f" | {it:>12}" for it in row) + "\n" for name, row in rows.items())


def compare(counts: Counts, text: str) -> bool:
    """Prints the differences from a recorded table, and returns whether no count is too high."""
    rows = (line.split("|") for line in text.splitlines()[1:])
    recorded = {name.strip(): list(map(int, row)) for name, *row in rows}
    if recorded.keys() != counts.keys():
        sys.exit("the commands are not those that were recorded")
    is_within = True
    for name, row in counts.items():
        for column, count, before in zip(COLUMNS, row, recorded[name], strict=True):
            # Rounding alone can change a small count by 1.
            if abs(count - before) > max(before * TOLERANCE / 100, 1):
                verdict = "ABOVE" if count > before else "below; record it"
                print(f"{name}, {column}: {count} instead of {before}: {verdict}")
                is_within &= count < before
    return is_within


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["check", "record"])
    parser.add_argument("recorded", type=Path, help="the file of the values")
    parser.add_argument("slotcask", type=Path, help="a release build")
    options = parser.parse_args()
    exit_on_signals()
    with (
        tempfile.TemporaryDirectory() as scratch,
        Counted(str(options.slotcask.resolve(strict=True)), Path(scratch) / "server") as server,
    ):
        counts = measure(server)
    print(table(counts), end="")
    if options.action == "record":
        options.recorded.write_text(table(counts))
    elif not compare(counts, options.recorded.read_text()):
        sys.exit(1)


if __name__ == "__main__":
    main()
