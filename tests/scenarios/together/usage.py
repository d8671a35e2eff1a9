"""Samples memory, disk and descriptors each second, and judges whether they are flat."""

import os
import re
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import Protocol

from checks import check, say
from harness.processes import Process
from machine import MIB, Disk

# The allowed growth of the median, from the third quarter of the run to the fourth.
ALLOWED = {"memory, MiB": 16, "descriptors": 16, "threads": 4, "threads of pools": 16, "disk, MiB": 32, "fullest disk, MiB": 32}
# Purges, merges and trims of the heap make memory swing by about 40 MiB, and disks by about 100 MiB. With fewer samples
# than this, a quarter has too few swings for a steady median, so sizes may grow by twice as much.
STEADY_SAMPLES = 900
# The pools for blocking calls grow with the largest burst so far.
POOLS = ("serve-other", "cluster\n", "iou-wrk")


def medians(values: list[float]) -> tuple[float, float]:
    return median(values[: len(values) // 2]), median(values[len(values) // 2 :])


def allowed(name: str, values: list[float]) -> int:
    return ALLOWED[name] * (2 if name.endswith("MiB") and len(values) < STEADY_SAMPLES else 1)


def is_flat(name: str, values: list[float]) -> bool:
    first, second = medians(values)
    return second - first <= allowed(name, values)


class Member(Protocol):
    name: str
    process: Process
    disk: Disk


class Usage(threading.Thread):
    """All series but the fullest disk are those of the member that is never restarted."""

    def __init__(self, spared: Member, disks: list[Disk]) -> None:
        super().__init__(daemon=True)
        self.disks, self.spared, self.process = disks, spared, Path(f"/proc/{spared.process.pid}")
        self.series: dict[str, list[float]] = defaultdict(list)
        self.is_over = threading.Event()

    def thread_names(self) -> Iterator[str]:
        for task in (self.process / "task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                yield (task / "comm").read_text()

    def descriptors(self) -> Counter[str]:
        """Counts the open files by their names without numbers."""
        kinds: Counter[str] = Counter()
        for link in (self.process / "fd").iterdir():
            with suppress(FileNotFoundError):
                kinds[re.sub(r"\d[\da-f]*", "N", link.readlink().name)] += 1
        return kinds

    def sample(self) -> dict[str, float]:
        status = dict(line.split(":", 1) for line in (self.process / "status").read_text().splitlines())
        names = list(self.thread_names())
        pooled = sum(name.startswith(POOLS) for name in names)
        return {
            "memory, MiB": sum(int(status[field].split()[0]) for field in ("VmRSS", "VmSwap")) / 1024,
            "descriptors": len(os.listdir(self.process / "fd")),
            "threads": len(names) - pooled,
            "threads of pools": pooled,
            "disk, MiB": self.spared.disk.used() / MIB,
            "fullest disk, MiB": max(disk.used() for disk in self.disks) / MIB,
        }

    def run(self) -> None:
        with open(f"{self.spared.name}-usage.tsv", "w", buffering=1) as table:
            print("time", *ALLOWED, "kinds of descriptors", sep="\t", file=table)
            while not self.is_over.wait(1):
                sample = self.sample()
                print(time.strftime("%T", time.gmtime()), *map(round, sample.values()), dict(self.descriptors()), sep="\t", file=table)
                for name, value in sample.items():
                    self.series[name].append(value)

    def finish(self) -> list[str]:
        """Prints the figures, and returns the names of those that grow."""
        check(self.is_alive(), f"the samples of {self.spared.name} have ended early")
        self.is_over.set()
        self.join(60)
        say(f"{self.spared.name + ', medians':20}{'3rd quarter':>12}{'4th quarter':>12}{'may grow by':>12}{'peak':>8}")
        for name, values in self.series.items():
            first, second = medians(values)
            say(f"{name:20}{first:12.0f}{second:12.0f}{allowed(name, values):12}{max(values):8.0f}")
            canary = [first + 2.5 * allowed(name, values) * at / len(values) for at in range(len(values))]
            check(not is_flat(name, canary), f"a leak of {name} would pass")
        return [name for name, values in self.series.items() if not is_flat(name, values)]
