"""Measures servers in turns, for `served.py` and `etcd.py`."""

import shutil
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median
from typing import Any, TypeVar

Figure = TypeVar("Figure")


def program(name: str) -> str:
    return str(Path(shutil.which(name) or sys.exit(f"there is no program {name}")).absolute())


def alternate(servers: Iterable[str], rounds: int, measure: Callable[[str], Figure]) -> dict[str, list[Figure]]:
    """Measures each server once in each round. Another server begins each round."""
    names = list(servers)
    runs: dict[str, list[Figure]] = {name: [] for name in names}
    for turn in range(rounds):
        for name in names[turn % len(names) :] + names[: turn % len(names)]:
            runs[name].append(measure(name))
    return runs


def ratio(dividends: list[float], divisors: list[float]) -> float:
    """The ratio of the medians, so that it agrees with the figures beside it."""
    return median(dividends) / median(divisors)


def json_row(group: str, label: str, rates: dict[str, list[float]]) -> dict[str, Any]:
    """A row of rates, with the keys that `compare` writes."""
    figures = {name: {"median": median(rounds), "rounds": rounds} for name, rounds in rates.items()}
    return {"group": group, "row": label, "unit": "1/s", "better": "higher", "figures": figures}
