"""Keeps the last result of each job in a file beside its log."""

import contextlib
import fcntl
import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

DIRECTORY = Path("target/long")


@dataclass(frozen=True)
class Record:
    result: str
    commit: str
    seed: int
    fingerprint: str
    elapsed_seconds: float
    processor_seconds: float
    # The checks that SLOTCASK_ALLOW_SKIP has excused.
    skipped: list[str]


def log(name: str) -> Path:
    return DIRECTORY / f"{name}.log"


def load(name: str) -> Record | None:
    """A damaged record counts as none, so its job runs again."""
    try:
        return Record(**json.loads((DIRECTORY / f"{name}.json").read_bytes()))
    except (FileNotFoundError, ValueError, TypeError):
        return None


def save(name: str, record: Record) -> None:
    draft = DIRECTORY / f"{name}.new"
    draft.write_text(json.dumps(asdict(record)) + "\n")
    draft.replace(DIRECTORY / f"{name}.json")


def forget_pass(name: str) -> None:
    """The record of a failure stays, for its seed."""
    if (record := load(name)) and record.result == "passed":
        (DIRECTORY / f"{name}.json").unlink()


@contextlib.contextmanager
def locked() -> Iterator[None]:
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    with (DIRECTORY / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise ValueError("another run uses this checkout; --status shows its finished parts") from error
        yield
