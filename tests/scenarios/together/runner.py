"""The command line of both scenarios, and the order of their faults."""

import argparse
import os
import random
import shutil
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from checks import Failure, say
from machine import isolate

Fault = Callable[[], None]


def absolute(text: str) -> Path:
    return Path(text).resolve()


def command_line(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=absolute)
    parser.add_argument("directory", type=absolute, help="gets a new folder with logs and samples")
    parser.add_argument("--seconds", type=int, required=True, help="300 for the short form, 3600 before a release")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="gives the order of the faults")
    parser.add_argument("--earlier", type=absolute, metavar="OLD_BINARY", help="begin with this release, and upgrade")
    return parser


@contextmanager
def running(name: str, arguments: argparse.Namespace, *tools: str) -> Iterator[None]:
    """Enters new namespaces and a new folder, and prints the verdict."""
    scratch = arguments.directory / f"together-{name}"
    if missing := [tool for tool in ("ip", "unshare", *tools) if not shutil.which(tool)]:
        sys.exit(f"install {', '.join(missing)}")
    if scratch.exists():
        sys.exit(f"remove {scratch}, or give another directory")
    isolate(arguments.seconds + 1800)
    scratch.mkdir(parents=True)
    os.chdir(scratch)
    say(f"seed {arguments.seed}")
    random.seed(arguments.seed)
    try:
        yield
    except (Failure, OSError, subprocess.TimeoutExpired) as error:
        traceback.print_tb(error.__traceback__)
        sys.exit(f"FAILED: {error}; logs are in {scratch}")
    say("passed")


class Schedule:
    """Runs faults in shuffled rounds, and `recover` after each."""

    def __init__(self, seed: int, recover: Callable[[], None]) -> None:
        self.seed, self.recover = seed, recover
        self.counts: Counter[str] = Counter()

    def inflict(self, faults: list[Fault], at_least: int, until: float, phase: str) -> None:
        order, enough = random.Random(f"{self.seed} {phase}"), self.counts.total() + at_least
        while True:
            for fault in order.sample(faults, len(faults)):
                if self.counts.total() >= enough and time.monotonic() >= until:
                    return
                name = fault.__name__.replace("_", " ")
                say(f"{name} ({time.strftime('%T', time.gmtime())})")
                fault()
                self.recover()
                self.counts[name] += 1

    def report(self) -> None:
        say(f"{self.counts.total()} faults: " + ", ".join(f"{name} {count}" for name, count in sorted(self.counts.items())))
