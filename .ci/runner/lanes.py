"""Runs jobs side by side, each in its lane, after its builds and within its time limit."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path

import records
from table import Job, Table

# A job is ended after this multiple of its budget.
LIMIT = 4
# Time for a job to clean up after SIGTERM.
GRACE_SECONDS = 20


@dataclass(frozen=True)
class Outcome:
    job: Job
    result: str
    elapsed_seconds: float = 0
    processor_seconds: float = 0


class Running:
    """A job, in a process group of its own. In a session of its own, Linux would ignore its low priority."""

    def __init__(self, table: Table, job: Job, seed: int) -> None:
        self.job, self.started = job, time.monotonic()
        self.scratch = tempfile.mkdtemp(prefix="long-")
        environment = os.environ | {"SEED": str(seed), "SCRATCH": self.scratch}
        # Some tests read this as "only this seed".
        environment.pop("SLOTCASK_SEED", None)
        # The group's first process ends the group when its input closes: so also if the runner is killed.
        watch = f"trap '' TERM; read -r; kill -TERM 0; sleep {GRACE_SECONDS}; kill -KILL 0"
        quiet = subprocess.DEVNULL
        self.keeper = subprocess.Popen(
            ["bash", "-c", watch], stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, process_group=0
        )
        command = ["nice", "-n", str(table.lanes[job.lane].nice), "bash", "-c", table.script(job), job.name]
        with records.log(job.name).open("wb") as log:
            self.process = subprocess.Popen(
                command, env=environment, stdin=quiet, stdout=log, stderr=log, process_group=self.keeper.pid
            )

    def poll(self) -> Outcome | None:
        elapsed = time.monotonic() - self.started
        pid, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if pid:
            self.process.returncode = os.waitstatus_to_exitcode(status)
            return Outcome(self.job, "FAILED" if status else "passed", elapsed, usage.ru_utime + usage.ru_stime)
        return Outcome(self.job, "TIMED OUT", elapsed) if elapsed > LIMIT * 60 * self.job.minutes else None

    def signal_all(self, number: int) -> bool:
        """Returns whether the job still has processes. Those that have left its group still have its SCRATCH."""
        mark, found = os.fsencode(f"SCRATCH={self.scratch}"), False
        for path in Path("/proc").glob("[0-9]*/environ"):
            with contextlib.suppress(OSError):
                pid, variables = int(path.parent.name), path.read_bytes().split(b"\0")
                if mark in variables or os.getpgid(pid) == self.keeper.pid:
                    os.kill(pid, number)
                    found = True
        return found

    def close(self, has_failed: bool) -> None:
        """Ends all processes of the job. Its temporary files stay only after a failure."""
        self.keeper.kill()
        self.keeper.communicate()
        deadline = time.monotonic() + GRACE_SECONDS
        self.signal_all(signal.SIGTERM)
        while (self.process.poll() is None or self.signal_all(0)) and time.monotonic() < deadline:
            time.sleep(0.05)
        self.signal_all(signal.SIGKILL)
        if has_failed:
            with records.log(self.job.name).open("a") as log:
                print(f"exit code {self.process.poll()}; temporary files stay in {self.scratch}", file=log)
        else:
            shutil.rmtree(self.scratch, ignore_errors=True)


def has_room(table: Table, job: Job, running: list[Job]) -> bool:
    if any(table.lanes[other.lane].exclusive for other in [job, *running]):
        return not running
    return sum(other.lane == job.lane for other in running) < table.lanes[job.lane].width


def run(table: Table, jobs: list[Job], seeds: dict[str, int]) -> Generator[Outcome, None, None]:
    """Yields the outcome of each job. Closing the generator ends the running jobs."""
    waiting = sorted(jobs, key=lambda job: table.lanes[job.lane].exclusive)
    running: list[Running] = []
    results: dict[str, str] = {}
    try:
        while waiting or running:
            for job in [job for job in waiting if results.keys() >= set(job.builds)]:
                if failed := [name for name in job.builds if results[name] != "passed"]:
                    waiting.remove(job)
                    records.log(job.name).write_text("".join(f"see {records.log(name)}\n" for name in failed))
                    yield Outcome(job, "NOT BUILT")
                elif has_room(table, job, [other.job for other in running]):
                    waiting.remove(job)
                    print(f"{time.strftime('%X')} {job.name}: started", flush=True)
                    running.append(Running(table, job, seeds[job.name]))
            time.sleep(0.1)
            for one in list(running):
                if outcome := one.poll():
                    running.remove(one)
                    one.close(has_failed=outcome.result != "passed")
                    results[one.job.name] = outcome.result
                    yield outcome
    finally:
        for one in running:
            one.close(has_failed=False)
