"""Starts and ends processes. Further keyword arguments are those of `subprocess`. Timeouts are in seconds."""

import multiprocessing
import multiprocessing.connection
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

Process = subprocess.Popen[bytes]
NAMESPACES = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
INSIDE = "HARNESS_IN_NAMESPACES"


def environment() -> dict[str, str]:
    """The default for children. A server would read variables such as SLOTCASK_SEED as its options."""
    return {name: value for name, value in os.environ.items() if not name.startswith("SLOTCASK_")}


def attempt(*command: object, timeout: float = 600, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail, and captures its output."""
    options.setdefault("env", environment())
    options.setdefault("stdin", None if "input" in options else subprocess.DEVNULL)
    words = list(map(str, command))
    return subprocess.run(words, check=False, capture_output=True, text=True, timeout=timeout, **options)


def run(*command: object, **options: Any) -> str:
    """Returns the output of a command. Raises OSError if it fails."""
    done = attempt(*command, **options)
    if done.returncode != 0:
        raise OSError(f"{' '.join(done.args)}: {done.stdout}{done.stderr}")
    return done.stdout


def spawn(name: str | Path, *command: object, **options: Any) -> Process:
    """Starts a command that appends its output to the file NAME.log."""
    options.setdefault("env", environment())
    with open(f"{name}.log", "ab") as log:
        return subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)


def stop(process: Process, timeout: float) -> int:
    """Sends SIGTERM, and returns the exit status."""
    process.terminate()
    return process.wait(timeout)


def kill(process: Process, timeout: float = 180) -> None:
    process.kill()
    process.wait(timeout)


@contextmanager
def session(name: str | Path, *command: object, **options: Any) -> Iterator[Process]:
    """Spawns a command, and kills it with its children after the block."""
    process = spawn(name, *command, start_new_session=True, **options)
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        kill(process)


def exit_on_signals() -> None:
    """Makes SIGTERM and SIGINT unwind the script, so that it ends its children."""

    def leave(*_: object) -> None:
        # A SIGTERM from the parent may follow a signal to the whole group, and must not interrupt the cleanup.
        signal.signal(signal.SIGTERM, lambda *_: None)
        sys.exit(1)

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, leave)


def side_by_side(jobs: Iterable[Callable[[], None]], at_once: int) -> int:
    """Runs each job in a fork of this script, and returns the number that failed. Jobs must limit their own waits."""
    forks = [multiprocessing.get_context("fork").Process(target=job) for job in jobs]
    try:
        for fork in forks:
            while len(active := [it.sentinel for it in forks if it.is_alive()]) >= at_once:
                multiprocessing.connection.wait(active)
            fork.start()
        for fork in forks:
            fork.join()
    finally:
        for fork in forks:
            if fork.is_alive():
                fork.terminate()
    return sum(fork.exitcode != 0 for fork in forks)


def is_in_namespaces() -> bool:
    return os.getpid() == 1 and INSIDE in os.environ


def enter_namespaces(timeout: float) -> None:
    """Runs the script again as process 1 of new namespaces, and returns only there. All its children end with it."""
    # Process 1 ignores signals without a handler. Outside, the exception makes `subprocess.run` kill the namespaces.
    exit_on_signals()
    if not is_in_namespaces():
        command = [*NAMESPACES, sys.executable, "-B", "-u", *sys.argv]
        sys.exit(subprocess.run(command, check=False, env=environment() | {INSIDE: "1"}, timeout=timeout).returncode)
