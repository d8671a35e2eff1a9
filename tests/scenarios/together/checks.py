"""Failures, and waits with a limit."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
PATIENCE = 180
BEGAN = time.monotonic()
# Each wait calls these, so that the failure of a thread or process ends the run at once.
guards: list[Callable[[], None]] = []


class Failure(Exception):
    """A broken promise. An OSError, in contrast, is expected during a fault."""


def check(condition: object, what: str) -> None:
    if not condition:
        raise Failure(what)


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.0f} s  {text}", flush=True)


def hold(seconds: float) -> None:
    """Lets the present state last."""
    time.sleep(seconds)
    for guard in guards:
        guard()


def soon(what: str, look: Callable[[], T | None], seconds: float = PATIENCE) -> T:
    """Polls until `look` returns a true value without an OSError, and returns it."""
    end, last = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if found := look():
                return found
        except OSError as error:
            last = error
        hold(0.2)
    raise Failure(f"waited {seconds} s for {what}; the last error was {last}")


def refused(reason: str, call: Callable[[], object]) -> bool:
    """Fails if the call succeeds. Errors without `reason` pass through."""
    try:
        call()
    except OSError as error:
        if reason in str(error):
            return True
        raise
    raise Failure(f"expected a refusal with '{reason}'")
