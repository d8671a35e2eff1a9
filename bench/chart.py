#!/usr/bin/env -S python3 -B
"""Writes the chart, RESULTS.md, the table of BENCHMARKS.md and the figures of the README from bench/results."""

import argparse
import json
import math
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape
from itertools import groupby
from pathlib import Path
from statistics import median

import tables
from figures import PEERS, UNITS, Run, build_and_machine, is_level, short

ROOT = Path(__file__).resolve().parent.parent
RESULTS = ROOT / "bench/results"
ROUNDS_MIN, LINES_MIN = 5, 30
# The part of a page that this script writes.
GENERATED = re.compile(r"(?<=<!-- bench/chart.py -->\n).*?(?=<!-- end -->)", re.DOTALL)
# Names of the figures that are no peer's, by their beginning.
OTHERS = {
    "raw": "raw loop",
    "our 1 writer": "1 writer",
    "our overwrites": "our mean",
    "our put returns": "put returns",
    "our put without": "no follower",
}
# Sizes in pixels. A bar has the length DOUBLING for each factor of 2, and ends after DOUBLINGS of them.
WIDTH, LINE, TOP, AXIS, DOUBLING, DOUBLINGS = 720, 17, 80, 350, 50, 3
AHEAD, LEVEL, BEHIND = "#0072b2", "#999999", "#d55e00"


def with_range(rounds: list[float]) -> str:
    return f"{short(median(rounds))} ({short(min(rounds))}–{short(max(rounds))})"


@dataclass
class Line:
    section: str
    label: str
    row: str
    unit: str
    better: str
    ours: list[float]
    against: str
    theirs: list[float]
    ratio: dict[str, float]
    level: bool

    @property
    def is_peer(self) -> bool:
        return not self.against.startswith(tuple(OTHERS))

    @property
    def name(self) -> str:
        others = (name for start, name in OTHERS.items() if self.against.startswith(start))
        return next(others, PEERS.get(self.against, self.against))

    @property
    def is_level(self) -> bool:
        return is_level(self.ratio["of_medians"], self.ratio["low"], self.ratio["high"])

    @property
    def colour(self) -> str:
        return LEVEL if self.is_level else AHEAD if self.ratio["of_medians"] > 1 else BEHIND

    @property
    def verdict(self) -> str:
        return "level" if self.is_level else short(self.ratio["of_medians"])


def counts(lines: list[Line]) -> str:
    """Counts the lines with a peer. The space of the overwrites is equal by design, so it does not count."""
    colours = [line.colour for line in lines if line.is_peer and not line.row.endswith(", space")]
    ahead, level, behind = map(colours.count, (AHEAD, LEVEL, BEHIND))
    return f"ahead in {ahead}, level in {level} and behind in {behind}"


def score(lines: list[Line]) -> str:
    return f"Beside the best peer of each row, slotcask is {counts(lines)}."


def text(x: int, y: int, words: str, anchor: str = "start", weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>'


def bar(line: Line, y: int) -> str:
    def x(key: str) -> float:
        return AXIS + DOUBLING * math.log2(min(max(line.ratio[key], 2**-DOUBLINGS), 2**DOUBLINGS))

    end, reach = x("of_medians"), DOUBLING * DOUBLINGS
    return (
        text(AXIS - reach - 6, y, line.label, "end")
        + f'<rect x="{min(end, AXIS):.1f}" y="{y - 10}" width="{abs(end - AXIS):.1f}" height="12"'
        + f' fill="{line.colour}" opacity="{1 if line.is_peer else 0.45}"/>'
        + f'<path d="M{x("low"):.1f} {y - 4}H{x("high"):.1f}" stroke="black"/>'
        + text(AXIS + reach + 56, y, line.verdict, "end")
        + text(AXIS + reach + 64, y, line.name)
    )


def chart(lines: list[Line]) -> Iterator[str]:
    entries: list[str | Line] = []
    for section, members in groupby(lines, lambda line: line.section):
        entries += [section, *members]
    height = TOP + len(entries) * LINE
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" viewBox="0 0 {WIDTH} {height}"'
        ' font-family="Helvetica, Arial, sans-serif" font-size="12">'
    )
    yield f'<rect width="{WIDTH}" height="{height}" fill="white"/>'
    yield text(8, 18, score(lines), weight="bold")
    yield text(8, 36, "Above 1, slotcask is better. Lines span the rounds. Pale bars compare with no peer.")
    for step in range(-DOUBLINGS, DOUBLINGS + 1):
        x = AXIS + step * DOUBLING
        yield text(x, TOP - 18, f"1/{2**-step}" if step < 0 else str(2**step), "middle")
        yield f'<path d="M{x} {TOP - 14}V{height - 8}" stroke="{"#ddd" if step else "#555"}"/>'
    for at, entry in enumerate(entries):
        y = TOP + at * LINE
        yield bar(entry, y) if isinstance(entry, Line) else text(8, y, entry, weight="bold")
    yield "</svg>"


def table(run: Run, lines: list[Line]) -> Iterator[str]:
    profile, rounds = run["build"]["profile"], run["parameters"]["rounds"]
    yield f"{build_and_machine(run)} Profile: `{profile}`. Rounds: {rounds}, in {run['seconds'] / 60:.0f} minutes."
    yield ""
    yield "| row | unit | slotcask | compared with | its figure | ratio |"
    yield "| --- | --- | ---: | --- | ---: | ---: |"
    for section, members in groupby(lines, lambda line: line.section):
        yield f"| **{section}** | | | | | |"
        for line in members:
            ratio = f"{line.verdict} ({short(line.ratio['low'])}–{short(line.ratio['high'])})"
            unit = UNITS.get(line.unit, line.unit)
            cells = line.label, unit, with_range(line.ours), line.name, with_range(line.theirs), ratio
            yield f"| {' | '.join(cells)} |"


def summary(run: Run, lines: list[Line]) -> Iterator[str]:
    ours = {line.row: median(line.ours) for line in lines}
    yield (
        f"On {run['machine']['cores']} cores, a get of a fixed row takes {ours['fixed get'] / 1e3:.2f} µs,"
        f" and a buffered put of a new one {ours['new rows, 64 B'] / 1e3:.2f} µs. With a sync for every write,"
        f" 64 threads together write {short(ours['sync put, 64 threads'] * 1e3)} rows per second."
    )
    yield score(lines)
    if others := [Line(**line) for line in run.get("footprints", [])]:
        yield (
            f"The applications among these rows have {len(others)} more figures, for tail latency, disk space,"
            f" memory and reopening. There, it is {counts(others)}."
        )


def joined(lines: Iterator[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def outputs() -> Iterator[tuple[Path, str]]:
    run = json.loads((RESULTS / "headline.json").read_text())
    lines = [Line(**line) for line in run["headline"]]
    if any(len(line.ours) < ROUNDS_MIN for line in lines) or len(lines) < LINES_MIN:
        raise ValueError(f"fewer than {ROUNDS_MIN} rounds or {LINES_MIN} lines")
    yield ROOT / "bench/results/ratios.svg", joined(chart(lines))
    yield ROOT / "bench/RESULTS.md", tables.page(RESULTS)
    for name, write in ("docs/reference/BENCHMARKS.md", table), ("README.md", summary):
        before, after = GENERATED.split((ROOT / name).read_text())
        yield ROOT / name, before + joined(write(run, lines)) + after


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a file is out of date")
    checks = parser.parse_args().check
    try:
        files = dict(outputs())
    except (OSError, ValueError, LookupError, TypeError, ZeroDivisionError) as error:
        sys.exit(f"cannot use {RESULTS}: {error!r}. Write its files with bench/record.py")
    for path, content in files.items():
        if not checks:
            path.write_text(content)
        elif path.read_text() != content:
            sys.exit(f"{path} does not match {RESULTS}: run bench/chart.py")


main()
