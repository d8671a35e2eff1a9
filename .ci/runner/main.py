"""Runs the parts of .ci/parts.toml that have not passed with the present files, and prints a table of results.

Logs and results stay in target/long, so the same command resumes an interrupted run. Each run draws a seed, unless
SLOTCASK_SEED names one; a part that has failed keeps its seed until it passes. The exit code is 0 if all selected
parts have passed, 1 if not, and 2 if the runner cannot work.
"""

import argparse
import contextlib
import os
import random
import re
import signal
import sys
import time
from pathlib import Path

if sys.hexversion < 0x030B0000:
    sys.exit(".ci/long needs Python 3.11 or newer")

import inputs
import lanes
import records
from table import PATH, Job, Table


def state(table: Table, part: Job, seed: int | None) -> str:
    """Returns "passed" only for a result that is still valid."""
    record = records.load(part.name)
    if record is None:
        return "not run"
    if record.result != "passed":
        return record.result
    # The database of advisories is out of reach on some machines.
    allowed = {"advisories", *os.environ.get("SLOTCASK_ALLOW_SKIP", "").split(",")}
    is_same = record.fingerprint == inputs.fingerprint(table, part) and seed in (None, record.seed)
    return "passed" if is_same and allowed >= set(record.skipped) else "outdated"


def seed_for(job: Job, asked: int) -> int:
    """A new seed must not make a failure go away."""
    record = records.load(job.name)
    return record.seed if record and record.result != "passed" else asked


def run(table: Table, parts: list[Job], seed: int | None) -> None:
    jobs, asked = table.with_builds(parts), random.randrange(1 << 30) if seed is None else seed
    seeds = {job.name: seed_for(job, asked) for job in jobs}
    for part in parts:
        if seeds[part.name] != asked:
            print(f"{part.name} must first pass with the seed {seeds[part.name]}")
    commit = inputs.output("git", "describe", "--always", "--dirty=+", "--exclude=*").strip()
    stamps = {part.name: inputs.stamps(part) for part in parts}
    before = {part.name: inputs.fingerprint(table, part) for part in parts}
    with contextlib.closing(lanes.run(table, jobs, seeds)) as outcomes:
        for outcome in outcomes:
            name = outcome.job.name
            log = records.log(name).read_text(errors="replace")
            if name in before and stamps[name] != inputs.stamps(outcome.job):
                print(f"{name}: its files have changed during the run, so it must run again")
                del before[name]
            record = records.Record(
                result=outcome.result,
                commit=commit,
                seed=seeds[name],
                fingerprint=before.get(name, ""),
                elapsed_seconds=outcome.elapsed_seconds,
                processor_seconds=outcome.processor_seconds,
                skipped=sorted(set(re.findall(r"SKIPPED ([\w.-]+):", log))),
            )
            records.save(name, record)
            print(f"{time.strftime('%X')} {name}: {outcome.result}", flush=True)
            if outcome.result != "passed":
                kept = records.log(f"{name}.failed-{time.strftime('%Y%m%d-%H%M%S')}")
                kept.write_text(log)
                print(f"  {kept} ends with:", *log.splitlines()[-20:], sep="\n  | ", flush=True)


def report(table: Table, parts: list[Job], seed: int | None) -> bool:
    """Prints the table. Returns whether all parts have passed."""
    states = {part.name: state(table, part, seed) for part in parts}
    line = "{:26} {:8} {:>6} {:>7} {:>9}  {:10} {:10} {}".format
    print(line("(minutes)", "lane", "budget", "elapsed", "processor", "commit", "seed", "result"))
    for job in table.with_builds(parts):
        label = job.name if job.name in states else f"build {job.name}"
        if record := records.load(job.name):
            notes = [states.get(job.name, record.result), *(f"skipped {name}" for name in record.skipped)]
            if record.elapsed_seconds > 60 * job.minutes:
                notes.append("over budget")
            times = (f"{seconds / 60:.1f}" for seconds in (record.elapsed_seconds, record.processor_seconds))
            used_seed = str(record.seed) if "$SEED" in job.run else "-"
            print(line(label, job.lane, job.minutes, *times, record.commit, used_seed, ", ".join(notes)))
        else:
            print(line(label, job.lane, job.minutes, "", "", "", "", "not run"))
    passed = list(states.values()).count("passed")
    print(f"{passed} of {len(parts)} parts have passed with the present files")
    return passed == len(parts)


def select(table: Table, names: list[str], since: str | None) -> list[Job]:
    if unknown := [name for name in names if name not in table.parts]:
        raise ValueError(f"there is no part {unknown[0]!r}; choose from: {' '.join(table.parts)}")
    parts = [part for part in table.parts.values() if (part.name in names if names else not part.on_request)]
    if since is not None:
        if names:
            raise ValueError("name parts, or select them with --since, but not both")
        if not (parts := inputs.concerned(table, parts, since)):
            print(f"no change since {since} concerns a part")
    return parts


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/long", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all but those that run on request")
    parser.add_argument("--since", metavar="COMMIT", help="select only the parts that the changes since then concern")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--again", action="store_true", help="forget that the selected parts have passed")
    action.add_argument("--status", action="store_true", help="print the table, and run nothing")
    options = parser.parse_intermixed_args()
    try:
        text = os.environ.get("SLOTCASK_SEED")
        if text and not re.fullmatch(r"[0-9]{1,18}", text):
            raise ValueError(f"SLOTCASK_SEED must be a number of at most 18 digits, not {text!r}")
        seed = int(text) if text else None
        table = Table(Path(PATH).read_text())
        parts = select(table, options.parts, options.since)
        if not options.status:
            with records.locked():
                for part in parts if options.again else []:
                    records.forget_pass(part.name)
                run(table, [part for part in parts if state(table, part, seed) != "passed"], seed)
        return 0 if report(table, parts, seed) else 1
    except (ValueError, OSError) as error:
        parser.exit(2, f".ci/long: {error}\n")
    except KeyboardInterrupt:
        parser.exit(130, "interrupted: to resume, repeat the command, without --again\n")


if __name__ == "__main__":
    for stop in (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        if signal.getsignal(stop) != signal.SIG_IGN:
            signal.signal(stop, signal.default_int_handler)
    sys.exit(main())
