"""Writes the text of RESULTS.md from the JSON files of a directory. `chart.py` and `record.py` call it."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from statistics import median
from typing import Any

from figures import PEERS, UNITS, Run, build_and_machine, is_level, short
from sections import APPLICATIONS, SECTIONS, Rows, Section

Row = dict[str, Any]

OURS, RAW = "slotcask", "raw"
FOOTPRINTS = {"p99.9": "p99.9, µs", "disk": "disk, MiB", "memory": "memory, MiB", "reopening": "reopening, ms"}
INTRODUCTION = """\
<!-- bench/chart.py writes this page from results/*.json. Its text is in sections.py and tables.py. -->
# Further results

For engineers who need more than the [headline rows](../docs/reference/BENCHMARKS.md). That page explains the
[losses](../docs/reference/BENCHMARKS.md#where-slotcask-falls-short), and [README.md](README.md) describes each row.

- A figure is the median of the rounds. It is compared with the best peer of its [run](#runs),
  and with the figure that its bar names.
- A *ratio* is that of the two medians, and is above 1 where slotcask is better.
  Its range is that of the rounds' ratios.
- A row reads *level* if that range includes 1, and neither median is twice the other. Losses are **bold**.
- A *bar* is the project's goal for the ratio or, if it has a unit, for the figure.
- *Raw* is a [loop without an engine](README.md#raw-loops). Keys have 16 bytes in most rows.
"""


@dataclass
class Comparison:
    """slotcask's rounds of a row, beside those of another figure."""

    row: Row
    name: str
    theirs: list[float]

    def ratio(self, ours: float, theirs: float) -> float:
        return ours / theirs if self.row["better"] == "higher" else theirs / ours

    @property
    def of_medians(self) -> float:
        return self.ratio(self.row["figures"][OURS]["median"], median(self.theirs))

    @property
    def of_rounds(self) -> list[float]:
        """Repeats the shorter series, such as that of a peer that is measured once."""
        ours = self.row["figures"][OURS]["rounds"]
        return list(islice(map(self.ratio, cycle(ours), cycle(self.theirs)), max(len(ours), len(self.theirs))))

    @property
    def is_level(self) -> bool:
        return is_level(self.of_medians, min(self.of_rounds), max(self.of_rounds))

    def marked(self, text: str) -> str:
        return f"**{text}**" if self.of_medians < 1 and not self.is_level else text

    def figure(self) -> str:
        return f"{PEERS.get(self.name, self.name)} {short(median(self.theirs))}"

    def verdict(self) -> str:
        rounds = self.of_rounds
        spread = f" ({short(min(rounds))}–{short(max(rounds))})" if len(rounds) > 1 else ""
        return self.marked("level" if self.is_level else short(self.of_medians)) + spread


def find(run: Run, name: str) -> Row:
    return {row["row"]: row for row in run["rows"]}[name]


def compare(run: Run, row: Row, name: str) -> Comparison:
    """`name` is a column of the row, or "our ROW"."""
    figures = row["figures"][name] if name in row["figures"] else find(run, name.removeprefix("our "))["figures"][OURS]
    return Comparison(row, name, figures["rounds"])


def peers(row: Row) -> list[str]:
    """`served.py --earlier` adds another build of slotcask, which is no peer."""
    return [name for name in row["figures"] if name not in (OURS, RAW, "earlier")]


def best_peer(row: Row) -> str:
    """The raw loop if the row has no peer; empty if it has neither."""
    best = max if row["better"] == "higher" else min
    otherwise = RAW if RAW in row["figures"] else ""
    return best(peers(row), key=lambda name: row["figures"][name]["median"], default=otherwise)


def line(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def head(parameters: Iterable[str], figures: Iterable[str]) -> Iterator[str]:
    columns = {name: "---" for name in parameters} | {name: "---:" for name in figures}
    yield line(columns)
    yield line(columns.values())


def parameters(run: Run, rows: Rows, row: Row) -> list[object]:
    """Name, table size, value size, durability and threads. The servers sync every write."""
    size = rows.size
    if not isinstance(size, str):
        given = run["large"]["parameters"] if "large" in run else run.get("parameters") or run["options"]
        size = f"{round(given[size[0]] * size[1]):,}"
    return [row["row"], size, rows.value, row.get("durability", "sync") or "none", rows.threads]


def lines_of(run: Run, section: Section, rows: Rows, row: Row) -> Iterator[str]:
    """One line for each figure that slotcask's is compared with."""
    unit = UNITS.get(row["unit"], row["unit"]).replace("1/s", "/s")
    bars = {bar["against"]: (bar["limit"], bar["met"]) for bar in row.get("bars", [])}
    if limit := section.bars.get(row["row"]):
        bars[section.peer] = (limit, compare(run, row, section.peer).of_medians >= limit)
    cells = [*parameters(run, rows, row), f"{short(row['figures'][OURS]['median'])} {unit}"]
    best = best_peer(row) if rows.has_peers else ""
    for name in dict.fromkeys(filter(None, [best, *bars])) or [""]:
        other, bar = ["", ""], ""
        if name not in ("", "itself"):
            comparison = compare(run, row, name)
            other = [comparison.figure(), comparison.verdict()]
        if name in bars:
            limit, is_met = bars[name]
            bar = (f"{short(limit)} {unit}" if name == "itself" else short(limit)) + ("" if is_met else ", missed")
        yield line([*cells, *other, bar])
        cells = [""] * len(cells)


def applications(run: Run) -> Iterator[str]:
    def cell(row: Row) -> str:
        comparison = compare(run, row, best_peer(row))
        return f"{comparison.marked(short(row['figures'][OURS]['median']))} / {comparison.figure()}"

    yield "## Applications\n"
    yield (
        "The headline table has their rates. Each cell has slotcask's figure, then the best peer's. Disk space is that"
        " after closing, and memory is the peak.\n"
    )
    yield from head(["row", "rows", "value", "writes", "threads"], [*FOOTPRINTS.values(), "live records, MiB"])
    for rows in APPLICATIONS:
        for name in rows.ids:
            cells = (cell(find(run, f"{name}, {what}")) for what in FOOTPRINTS)
            live = find(run, f"{name}, live records")["figures"][OURS]["median"]
            yield line([*parameters(run, rows, find(run, name)), *cells, short(live)])


def section_of(runs: dict[str, Run], section: Section) -> Iterator[str]:
    yield f"\n## {section.title}\n"
    recorded = [rows for rows in section.rows if rows.run in runs]
    if missing := dict.fromkeys(f"`{rows.run}`" for rows in section.rows if rows.run not in runs):
        yield f"Not recorded: {', '.join(missing)}." + ("\n" if recorded else "")
    if not recorded:
        return
    # The group `large` reports whether the machine allowed its memory limit.
    limit = runs[recorded[0].run].get("large", {}).get("limit", "").removeprefix("large: ").removeprefix("the ")
    yield f"{section.text} The {limit}.\n" if limit else f"{section.text}\n"
    threads = "clients" if section.peer else "threads"
    yield from head(["row", "rows", "value", "writes", threads], [OURS, "compared with", "ratio", "bar"])
    for rows in recorded:
        for name in rows.ids:
            yield from lines_of(runs[rows.run], section, rows, find(runs[rows.run], name))


def builds(runs: dict[str, Run]) -> Iterator[str]:
    """Refuses a recording that is mixed with other runs."""
    if len({run.get("recording") for run in runs.values()}) > 1:
        raise ValueError("the files are not all of one recording")
    names: dict[str, list[str]] = {}
    for name, run in runs.items():
        versions = ", ".join(f"{PEERS.get(peer, peer)} {version}" for peer, version in run["peers"].items())
        names.setdefault(f"{build_and_machine(run)} Peers: {versions}.", []).append(name)
    if len(names) > 1:
        yield "The runs are of different builds. `bench/record.py` replaces them with those of one.\n"
    for build, members in names.items():
        yield (f"**Run `{'`, `'.join(members)}`.** " if len(names) > 1 else "") + build + "\n"


def commands(runs: dict[str, Run]) -> Iterator[str]:
    yield "\n## Runs\n"
    yield "Each file has all rounds of all its peers. [README.md](README.md#recording) says how to record them.\n"
    yield from head(["run", "command", "profile", "compared with"], [])
    for name, run in runs.items():
        names = ", ".join(sorted({PEERS.get(peer, peer) for row in run["rows"] for peer in peers(row)}, key=str.lower))
        yield line([f"[{name}](results/{name}.json)", f"`{run['command']}`", f"`{run['build']['profile']}`", names])


def page(directory: Path) -> str:
    used = dict.fromkeys(rows.run for section in SECTIONS for rows in section.rows)
    runs = {name: json.loads(path.read_text()) for name in used if (path := directory / f"{name}.json").exists()}
    lines = [INTRODUCTION, *builds(runs), *applications(runs["headline"])]
    for section in SECTIONS:
        lines += section_of(runs, section)
    return "".join(f"{line}\n" for line in [*lines, *commands(runs)])
