#!/usr/bin/env python3
"""Draws slotcask's ratio to the best peer in each row of the benchmarks' JSON, and prints the chart as SVG.

Every row that has a peer is drawn. The best peer is the one with the best median.
"""

import argparse
import json
import math
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from turns import ratio

# The sections in their order, each with the groups of its rows.
SECTIONS = {
    "The benchmark that redb publishes": ["public"],
    "Fixed tables": ["data", "sync", "open", "memory"],
    "Ordered tables": ["ordered"],
    "Large tables": ["large"],
    "Mixed loads, indexes and queues": ["ycsb", "app"],
    "Replication and Raft log": ["replicate", "raft"],
    "Cask tables": ["cask"],
    "Clusters and etcd's API": ["etcd"],
    "Redis clients (P16: pipelines of 16)": ["served"],
}
# LMDB reads through page faults, which this row does not count.
NOT_MEASURED = ("large reads per get", "lmdb")
# Sizes in pixels. A bar has the length DOUBLING for each factor of 2, and ends after DOUBLINGS of them.
COLUMNS, WIDTH, LINE, TOP, AXIS, DOUBLING, DOUBLINGS = 2, 450, 14, 72, 265, 22, 3
AHEAD, BEHIND = "#0072b2", "#d55e00"


@dataclass
class Bar:
    section: str
    label: str
    peer: str
    ratio: float


def bars_of(rows: list[dict[str, Any]]) -> Iterator[Bar]:
    for row in rows:
        figures, is_rate = row["figures"], row["better"] == "higher"
        peers = [name for name in figures if name not in ("slotcask", "raw") and (row["row"], name) != NOT_MEASURED]
        if peers and "slotcask" in figures:
            peer = (max if is_rate else min)(peers, key=lambda name: figures[name]["median"])
            ours, theirs = figures["slotcask"]["rounds"], figures[peer]["rounds"]
            section = {group: title for title, groups in SECTIONS.items() for group in groups}[row["group"].split("-")[0]]
            yield Bar(section, row["row"], peer, ratio(ours, theirs) if is_rate else ratio(theirs, ours))


def read(path: Path) -> list[Bar]:
    try:
        return list(bars_of(json.loads(path.read_text())["rows"]))
    except (OSError, ValueError, LookupError, TypeError, ZeroDivisionError) as error:
        sys.exit(f"cannot draw {path}: {error!r}. Give the JSON of a benchmark of this version")


def text(x: int, y: int, words: str, anchor: str = "start", weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>'


def draw_bar(bar: Bar, axis: int, y: int) -> str:
    reach = DOUBLING * DOUBLINGS
    length = DOUBLING * math.log2(min(max(bar.ratio, 2**-DOUBLINGS), 2**DOUBLINGS))
    figure = "<0.01" if bar.ratio < 0.01 else f"{bar.ratio:.{2 if bar.ratio < 10 else 0}f}"
    colour = AHEAD if bar.ratio >= 1 else BEHIND
    return (
        text(axis - reach - 4, y, bar.label, "end")
        + f'<rect x="{axis + min(length, 0):.1f}" y="{y - 9}" width="{abs(length):.1f}" height="10" fill="{colour}"/>'
        + text(axis + reach + 32, y, figure, "end")
        + text(axis + reach + 37, y, bar.peer)
    )


def draw(bars: list[Bar]) -> Iterator[str]:
    lines: list[str | Bar] = []
    for title in SECTIONS:
        if section := [bar for bar in bars if bar.section == title]:
            lines += [title, *section]
    count = math.ceil(len(lines) / COLUMNS)
    width, height = COLUMNS * WIDTH, TOP + count * LINE
    ahead = sum(bar.ratio >= 1 for bar in bars)
    yield f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" viewBox="0 0 {width} {height}" font-family="Helvetica, Arial, sans-serif" font-size="11">'
    yield f'<rect width="{width}" height="{height}" fill="white"/>'
    yield text(8, 18, f"slotcask beside the best peer of each row: ahead in {ahead} rows, behind in {len(bars) - ahead}", weight="bold")
    yield text(8, 34, f"Above 1, slotcask is faster or smaller. The scale is logarithmic, and bars end at a factor of {2**DOUBLINGS}.")
    for column in range(COLUMNS):
        axis = column * WIDTH + AXIS
        for step in range(-DOUBLINGS, DOUBLINGS + 1):
            x = axis + step * DOUBLING
            yield text(x, TOP - 16, f"1/{2**-step}" if step < 0 else str(2**step), "middle")
            yield f'<path d="M{x} {TOP - 12}V{height - 8}" stroke="{"#ddd" if step else "#555"}"/>'
        for at, line in enumerate(lines[column * count : (column + 1) * count]):
            y = TOP + at * LINE
            yield draw_bar(line, axis, y) if isinstance(line, Bar) else text(column * WIDTH + 8, y, line, weight="bold")
    yield "</svg>"


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("files", nargs="+", type=Path, help="JSON of compare, raft, replicate, served.py or etcd.py")
found = [bar for path in sorted(parser.parse_args().files) for bar in read(path)]
if not found:
    sys.exit("no row has a peer: build the benchmarks with --features peers")
print(*draw(found), sep="\n")
