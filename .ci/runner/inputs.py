"""Finds what the result of a part depends on: its files, its scripts, the compiler and the settings."""

import hashlib
import os
import subprocess
from pathlib import Path

from table import PATH, Job, Table


def output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, timeout=120, check=False)
    if done.returncode != 0:
        raise ValueError(f"{' '.join(command[:3])} failed: {os.fsdecode(done.stderr).strip()}")
    return os.fsdecode(done.stdout)


def files(paths: tuple[str, ...]) -> list[Path]:
    """Lists the files of the working tree that match, committed or not."""
    names = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *paths)
    return sorted({path for name in names.split("\0") if (path := Path(name)).is_file()})


def stamps(part: Job) -> list[tuple[Path, int]]:
    """Unlike the fingerprint, these also show an edit that was undone."""
    return [(path, path.stat().st_ctime_ns) for path in files(part.paths)]


def fingerprint(table: Table, part: Job) -> str:
    settings = sorted(
        (name, value)
        for name, value in os.environ.items()
        if value
        and (name.startswith(("SLOTCASK_", "CARGO_PROFILE_")) or name.endswith("RUSTFLAGS"))
        and name not in ("SLOTCASK_SEED", "SLOTCASK_TOOLS", "SLOTCASK_ALLOW_SKIP")
    )
    contents = [
        (str(path), os.access(path, os.X_OK), hashlib.sha256(path.read_bytes()).hexdigest())
        for path in files(part.paths)
    ]
    inputs = (table.scripts(part), output("rustc", "--version"), settings, contents)
    return hashlib.sha256(repr(inputs).encode()).hexdigest()


def concerned(table: Table, parts: list[Job], since: str) -> list[Job]:
    """Selects the parts whose files or scripts differ between a commit and the working tree."""
    try:
        commit = output("git", "rev-parse", "--verify", "--end-of-options", f"{since}^{{commit}}").strip()
    except ValueError as error:
        raise ValueError(f"--since needs a commit of this clone, such as main, not {since!r}") from error
    if not output("git", "ls-tree", commit, "--", PATH):
        return parts
    earlier = Table(output("git", "show", f"{commit}:{PATH}"))
    return [
        part
        for part in parts
        if part.name not in earlier.parts
        or earlier.scripts(earlier.parts[part.name]) != table.scripts(part)
        or output("git", "diff", "--name-only", commit, "--", *part.paths)
        or output("git", "ls-files", "--others", "--exclude-standard", "--", *part.paths)
    ]
