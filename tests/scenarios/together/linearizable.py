"""Checks the history of one register. It begins empty, and no value is written twice."""

import math
from typing import NamedTuple

from checks import check


class Operation(NamedTuple):
    """A read has `saw`, a write has `wrote`, and a compare-and-set has both. One whose comparison failed is a read."""

    began: float
    # Infinite if the outcome is unknown.
    ended: float
    saw: str | None
    wrote: str | None


def decided(history: list[Operation]) -> list[Operation]:
    """A write of unknown outcome took effect before the first answer that shows it. Without such an answer, it can be left out.

    That holds because a client compares only with values from earlier answers.
    """
    shown: dict[str | None, float] = {}
    for it in history:
        shown[it.saw] = min(it.ended, shown.get(it.saw, math.inf))
    limited = [it if it.ended < math.inf else it._replace(ended=max(it.began, shown.get(it.wrote, math.inf))) for it in history]
    return [it for it in limited if it.ended < math.inf]


def violation(history: list[Operation]) -> Operation | None:
    """Returns the first operation whose answer no order explains."""
    history = decided(history)
    events = sorted(event for at, it in enumerate(history) for event in [(it.began, False, at), (it.ended, True, at)])
    # Each possible state: the value, and the running operations that have not taken effect.
    states: set[tuple[str, frozenset[int]]] = {("", frozenset())}
    for _, is_end, at in events:
        if not is_end:
            states = {(value, waiting | {at}) for value, waiting in states}
            continue
        unexplored = list(states)
        while unexplored:
            value, waiting = unexplored.pop()
            for other in waiting if at in waiting else ():
                state = history[other].wrote or value, waiting - {other}
                if history[other].saw in (None, value) and state not in states:
                    states.add(state)
                    unexplored.append(state)
        states = {state for state in states if at not in state[1]}
        if not states:
            return history[at]
    return None


def with_stale_read(history: list[Operation]) -> list[Operation]:
    """A canary from a real history: a last read returns the first acknowledged value."""
    answered = [it for it in history if it.ended < math.inf]
    end = max(it.ended for it in answered)
    return [*history, Operation(end + 1, end + 2, next(it.wrote for it in answered if it.wrote), None)]


def check_canaries() -> None:
    first, unknown = Operation(0, 1, None, "a"), Operation(2, math.inf, None, "b")

    def read(at: float, value: str) -> Operation:
        return Operation(at, at + 0.1, value, None)

    for name, is_right, rest in [
        ("a lost write", False, [read(2, "")]),
        ("a value that was never written", False, [read(2, "b")]),
        ("a read before its write", False, [read(1.5, "b"), unknown]),
        ("an undone write", False, [unknown, read(3, "b"), read(4, "a")]),
        ("a write that is applied twice", False, [unknown, read(3, "b"), Operation(4, 5, None, "c"), read(6, "b")]),
        ("two winners", False, [Operation(2, 4, "a", "b"), Operation(3, 5, "a", "c")]),
        ("a write that never arrives", True, [unknown, read(3, "a")]),
        ("a late write", True, [unknown, Operation(3, 4, "a", "c"), read(5, "b")]),
        ("overlapping writes", True, [Operation(2, 4, None, "b"), Operation(3, 5, None, "c"), read(6, "b")]),
    ]:
        check((violation([first, *rest]) is None) == is_right, f"the checker misjudges {name}")
