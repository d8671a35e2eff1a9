"""Clients that record what they see, and judge it at the end. All their keys have hash slots that move."""

import itertools
import math
import random
import time
from collections import Counter
from contextlib import suppress
from typing import Protocol

from harness.groups import Router
from linearizable import Operation, violation, with_stale_read

# The hash slots that move, and a hash tag within them.
FIRST, LAST, TAG = 0, 8191, "{b}"


class Load(Protocol):
    def step(self, router: Router) -> None:
        """Runs in several threads at once."""

    def judge(self, router: Router) -> str:
        """Runs after the last step, and returns a summary."""


class Register:
    def __init__(self) -> None:
        self.history: list[Operation] = []
        self.values = itertools.count(1)

    def step(self, router: Router) -> None:
        value, began = str(next(self.values)) if random.random() < 0.5 else None, time.monotonic()
        try:
            answer = router.ask("SET", f"{TAG}register", value) if value else router.ask("GET", f"{TAG}register")
            self.history.append(Operation(began, time.monotonic(), None if value else answer or "", value))
        except OSError:
            if value:
                self.history.append(Operation(began, math.inf, None, value))

    def judge(self, router: Router) -> str:
        assert not (wrong := violation(self.history)), f"the register is not linearizable: {wrong}"
        assert violation(with_stale_read(self.history)), "the checker misses a stale read"
        return f"{len(self.history)} operations on a register"


class Count:
    def __init__(self) -> None:
        self.answers: list[tuple[int, float, float]] = []
        self.unknown: list[None] = []

    def step(self, router: Router) -> None:
        began = time.monotonic()
        try:
            self.answers.append((router.ask("INCR", f"{TAG}counter"), began, time.monotonic()))
        except OSError:
            self.unknown.append(None)

    def judge(self, router: Router) -> str:
        last, latest_start = 0, 0.0
        for value, began, ended in sorted(self.answers):
            assert value > last, f"two increments have returned {value}"
            assert ended >= latest_start, f"{value} was returned before a lower value was asked for"
            last, latest_start = value, max(latest_start, began)
        end = int(router.insist("GET", f"{TAG}counter"))
        assert last <= end <= len(self.answers) + len(self.unknown), f"the counter ends at {end}"
        return f"{len(self.answers)} increments, {len(self.unknown)} of unknown outcome"


class Jobs:
    """A job may come twice only if its worker's member is killed."""

    def __init__(self) -> None:
        self.numbers, self.kills = itertools.count(), 0
        self.pushed: list[str] = []
        self.taken: list[str] = []

    def step(self, router: Router) -> None:
        with suppress(OSError):
            if random.random() < 0.5:
                router.ask("RPUSH", f"{TAG}jobs", job := str(next(self.numbers)))
                self.pushed.append(job)
            elif popped := router.ask("BLPOP", f"{TAG}jobs", 0.2):
                self.taken.append(popped[1])

    def judge(self, router: Router) -> str:
        # The receipts of a killed member return their jobs after 10 seconds.
        while set(self.pushed) - set(self.taken) and (popped := router.insist("BLPOP", f"{TAG}jobs", 15)):
            self.taken.append(popped[1])
        assert not (lost := set(self.pushed) - set(self.taken)), f"lost jobs: {lost}"
        twice = sum(count - 1 for count in Counter(self.taken).values())
        assert twice <= 4 * self.kills, f"{twice} jobs came twice"
        return f"{len(self.pushed)} jobs, {twice} of them twice"


class Expiring:
    def __init__(self) -> None:
        self.numbers, self.reads = itertools.count(), 0
        self.deadlines: list[tuple[str, int]] = []

    def step(self, router: Router) -> None:
        with suppress(OSError):
            key, deadline = f"{TAG}expiring{next(self.numbers)}", int(time.time() * 1000) + random.randrange(50, 8000)
            router.ask("SET", key, 1, "PXAT", deadline)
            self.deadlines.append((key, deadline))
            key, deadline = random.choice(self.deadlines[-300:])
            began, found, ended = time.time() * 1000, router.ask("PEXPIRETIME", key), time.time() * 1000
            # The time of a cluster may differ from this clock by the delay of its probes.
            assert found in (deadline, -2), f"{key} expires at {found} instead of {deadline}"
            assert found != -2 or ended > deadline - 250, f"{key} has vanished {deadline - ended} ms early"
            assert found == -2 or began < deadline + 250, f"{key} lives {began - deadline} ms too long"
            self.reads += 1

    def judge(self, router: Router) -> str:
        return f"{self.reads} reads of expiring keys"


class SortedSet:
    """Each member has 1,000 bytes. A step removes one and adds another, so parts come and go."""

    KEY = f"{TAG}zset"

    def __init__(self, router: Router, megabytes: int) -> None:
        self.numbers, self.present = itertools.count(megabytes * 1000), list(range(megabytes * 1000))
        for at in range(0, len(self.present), 500):
            router.insist(
                "ZADD", self.KEY, *(it for number in range(at, at + 500) for it in (number, self.member(number)))
            )
        random.shuffle(self.present)

    @staticmethod
    def member(number: int) -> str:
        return f"{number:010}" * 100

    def step(self, router: Router) -> None:
        # One thread runs these steps, so a repetition changes nothing.
        router.insist("ZREM", self.KEY, self.member(self.present.pop(0)))
        self.present.append(number := next(self.numbers))
        router.insist("ZADD", self.KEY, number, self.member(number))

    def judge(self, router: Router) -> str:
        expected = sorted(self.present)
        assert router.insist("ZCARD", self.KEY) == len(expected)
        for at in range(0, len(expected), 2000):
            found = router.insist("ZRANGE", self.KEY, at, at + 1999)
            assert found == list(map(self.member, expected[at : at + 2000])), f"the sorted set differs after {at}"
        return f"a sorted set of {len(expected)} members"
