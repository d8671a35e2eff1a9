#!/usr/bin/env -S python3 -B
"""Runs all features of the library together, under faults.

The program in tests/shop has indexes, a queue, large tables, expiry, a watch, encryption, an archive and a follower.
Each fault occurs at least once, even if that takes longer than --seconds. Needs ip and unshare.
"""

import sys
import time
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from checks import BEGAN, check, say, soon
from runner import Schedule, absolute, command_line, running
from shop_pair import Pair
from shops import check_canaries, violation
from usage import Usage


def scenario(pair: Pair, earlier: Path, seconds: int, seed: int) -> None:
    schedule = Schedule(seed, pair.recover)
    pair.upgrade_from(earlier)
    pair.recover()
    schedule.inflict(pair.restarting, len(pair.restarting), 0, "first")
    schedule.inflict(pair.restarting + pair.sparing, 0, BEGAN + 0.4 * seconds, "mixed")
    say("from now on, both shops keep their processes and disks")
    schedule.inflict(pair.sparing, len(pair.sparing), BEGAN + 0.5 * seconds, "warm")
    say("the second half begins; the fullest disk is that of the archive")
    usages = [Usage(shop, [pair.archive]) for shop in pair.members]
    for usage in usages:
        usage.start()
    schedule.inflict(pair.sparing, len(pair.sparing), time.monotonic() + 0.5 * seconds, "measured")
    growing = [name for usage in usages for name in usage.finish()]
    schedule.report()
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
    parser = command_line(__doc__)
    parser.add_argument("--program", type=absolute, required=True, help="the example `shop`")
    arguments = parser.parse_args()
    with running("embedded", arguments):
        check_canaries()
        pair = Pair(arguments.program, arguments.binary)
        scenario(pair, arguments.earlier or arguments.binary, arguments.seconds, arguments.seed)


if __name__ == "__main__":
    main()
