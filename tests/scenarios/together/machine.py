"""Processes, disks and links, in namespaces that end with the script. The only interface is a private loopback."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from checks import soon

NAMESPACES = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
INSIDE = "TOGETHER_IN_NAMESPACES"
MIB = 1 << 20
DISK_SIZE = 768 * MIB
Process = subprocess.Popen[bytes]


def run(*command: object) -> str:
    """Returns the output of a command. Raises OSError if it fails."""
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600)
    if done.returncode != 0:
        raise OSError(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


def spawn(name: str, *command: object) -> Process:
    with open(f"{name}.log", "ab") as log:
        return subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def isolate(seconds_max: float) -> None:
    """Runs the script again as process 1 of new namespaces, and returns only there."""
    # Process 1 ignores signals without a handler. Outside, the exception makes `subprocess.run` kill the namespaces.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if os.getpid() != 1 or INSIDE not in os.environ:
        # A server would read variables such as SLOTCASK_SEED as its options.
        variables = {name: value for name, value in os.environ.items() if not name.startswith("SLOTCASK_")}
        command = [*NAMESPACES, sys.executable, "-B", *sys.argv]
        sys.exit(subprocess.run(command, env=variables | {INSIDE: "1"}, timeout=seconds_max).returncode)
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
