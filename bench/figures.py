"""Formats figures and builds, for the pages that `chart.py` writes."""

import math
from typing import Any

# The JSON of `compare`, `served.py` or `etcd.py`, with the facts that `record.py` adds.
Run = dict[str, Any]

UNITS = {"ns/op": "ns", "us": "µs", "bytes/op": "bytes"}
PEERS = {"lmdb": "LMDB", "rocksdb": "RocksDB", "surrealkv": "SurrealKV", "redis": "Redis", "valkey": "Valkey"}


def short(figure: float) -> str:
    """Three significant digits."""
    rounded = float(f"{figure:.3g}")
    decimals = 2 - math.floor(math.log10(abs(rounded))) if rounded else 0
    return f"{rounded:,.{max(decimals, 0)}f}"


def is_level(ratio: float, low: float, high: float) -> bool:
    """The rounds disagree about the better side. One disturbed round must not hide a large difference."""
    return low <= 1 <= high and 0.5 < ratio < 2


def build_and_machine(run: Run) -> str:
    """Two sentences. They leave out the facts that a run lacks."""
    build, machine = run["build"], run["machine"]
    compiler = f", Rust {build['compiler'].split()[1]}" if "compiler" in build else ""
    system = ""
    if "kernel" in machine:
        memory = int(machine["memory"].split()[0]) / 2**20
        system = f", {memory:.0f} GiB of memory, Linux {machine['kernel'].split('-')[0]}, {machine['file_system']}"
    processor = f"{machine['cores']} cores of {machine['processor']}"
    return f"Build: commit {build['commit']}{compiler}. Machine: {processor}{system}."
