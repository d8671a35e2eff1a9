"""Disks and links, in namespaces that end with the script. The only interface is a private loopback."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from checks import soon
from harness.processes import enter_namespaces, run

MIB = 1 << 20
DISK_SIZE = 768 * MIB


def isolate(seconds_max: float) -> None:
    """Runs the script again as process 1 of new namespaces, and returns only there."""
    enter_namespaces(seconds_max)
    run("ip", "link", "set", "lo", "up")
    # The rules of `cut` must come before the one that delivers local packets.
    run("ip", "rule", "add", "priority", 100, "lookup", "local")
    run("ip", "rule", "delete", "priority", 0)


@contextmanager
def cut(host: str, others: list[str]) -> Iterator[None]:
    """Drops all packets between `host` and `others`."""
    links = [link for other in others for link in [(host, other), (other, host)]]
    rules = [f"priority 10 from {source} to {target} blackhole".split() for source, target in links]
    for rule in rules:
        run("ip", "rule", "add", *rule)
    yield
    for rule in rules:
        run("ip", "rule", "delete", *rule)


def files_in(directory: Path) -> Iterator[os.stat_result]:
    """Skips files that vanish meanwhile."""
    for parent, _, names in os.walk(directory):
        for name in names:
            try:
                yield os.stat(f"{parent}/{name}")
            except FileNotFoundError:
                pass


class Disk:
    """A small file system in memory."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        path.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "none", path)

    def used(self) -> int:
        """Includes deleted files that are still open."""
        state = os.statvfs(self.path)
        return (state.f_blocks - state.f_bfree) * state.f_frsize

    def resize(self, size: int) -> bool:
        run("mount", "-o", f"remount,size={size}", "none", self.path)
        return True

    def fill(self, left: int) -> None:
        """Leaves only `left` bytes free. The kernel refuses a size that the files have outgrown meanwhile."""
        soon("a full disk", lambda: self.resize(self.used() + left))

    def free(self) -> None:
        self.resize(DISK_SIZE)
