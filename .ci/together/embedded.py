#!/usr/bin/env -S python3 -B
"""Runs all features of the library together, under faults.

The program in tests/shop has indexes, a queue, large tables, expiry, a watch, encryption, an archive and a follower.
Each fault occurs at least once, even if that takes longer than --seconds. Needs ip and unshare.
"""

import argparse
import os
import random
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from checks import BEGAN, Failure, check, say, soon
from machine import isolate
from scenario import rounds
from shop_pair import Pair
from shops import check_canaries, violation
from usage import Usage


def scenario(pair: Pair, earlier: Path, seconds: int, seed: int) -> None:
    counts: Counter[str] = Counter()

    def inflict(faults: list[Callable[[], None]], at_least: int, until: float) -> None:
        for count, fault in enumerate(rounds(faults, f"{seed} {counts.total()}")):
            if count >= at_least and time.monotonic() >= until:
                return
            say(name := fault.__name__.replace("_", " "))
            fault()
            pair.recover()
            counts[name] += 1

    random.seed(seed)
    check_canaries()
    pair.upgrade_from(earlier)
    pair.recover()
    inflict(pair.restarting, len(pair.restarting), 0)
    inflict(pair.restarting + pair.sparing, 0, BEGAN + 0.4 * seconds)
    say("from now on, both shops keep their processes and disks")
    inflict(pair.sparing, len(pair.sparing), BEGAN + 0.5 * seconds)
    say("the second half begins")
    usages = [Usage(pair, shop) for shop in pair.members]
    for usage in usages:
        usage.start()
    inflict(pair.sparing, len(pair.sparing), time.monotonic() + 0.5 * seconds)
    growing = [name for usage in usages for name in usage.finish()]
    say("faults: " + ", ".join(f"{name} {count}" for name, count in sorted(counts.items())))
    finish(pair)
    check(not growing, f"these figures grow: {growing}")


def finish(pair: Pair) -> None:
    with pair.paused():
        soon("all orders to be shipped", lambda: (found := pair.leader.ask("audit"))["open"] == found["jobs"] == 0)
        soon("equal shops", lambda: pair.leader.ask("audit") == pair.follower.ask("audit"))
        pair.try_a_restore()
        pair.close(pair.leader)
        pair.close(pair.follower)
        pair.tool("archive", "verify", "archive/objects")
        for customer, history in enumerate(pair.histories):
            check(not (wrong := violation(history)), f"the history of customer {customer} is not linearizable at {wrong}")
        answered = Counter(it.number is not None for history in pair.histories for it in history)
        say(f"{answered[True]} acknowledged orders are linearizable, and each was shipped once; {answered[False]} had no result")


def main() -> None:
    absolute = lambda text: Path(text).resolve()
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=absolute)
    parser.add_argument("directory", type=absolute)
    parser.add_argument("--program", type=absolute)
    parser.add_argument("--seconds", type=int, required=True)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--earlier", type=absolute)
    a = parser.parse_args()
    isolate(a.seconds + 1800)
    a.directory.mkdir(parents=True)
    os.chdir(a.directory)
    scenario(Pair(a.program, a.binary), a.earlier or a.binary, a.seconds, a.seed)


if __name__ == "__main__":
    main()
