#!/usr/bin/env -S python3 -B
"""Measures a rebalance from one group to three: bench/groups.py BINARY DIRECTORY [KEYS [MEMBERS]].

The first group gets KEYS keys (5,000,000) with 100 random bytes each; a group has MEMBERS members (1). While
`valkey-cli` rebalances, one client writes to a hash slot of each move without a break. Needs valkey-cli 9.1.

| figure | method |
| --- | --- |
| pause | from the source's log line for `frozen` to the target's for `taken` |
| longest write | of that client, with its redirection, within half a second of the pause |
| longest write at any time | also while the move and the purge compete with it for processors and the disk |
| memory | the highest resident size of the source's leader, above that before the rebalance; then with the purge |
| disk | the blocks of that member's store, once they have not shrunk for 30 seconds |
"""

import binascii
import os
import re
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests"))

from harness import resp
from harness.groups import Router, join, start_group, text
from harness.processes import exit_on_signals, run
from harness.servers import Group, Server, wait_for

PIPELINE = 10_000


def fill(server: Server, count: int) -> None:
    with closing(resp.Connection(server.address, 120)) as connection:
        for first in range(0, count, PIPELINE):
            numbers = range(first, min(count, first + PIPELINE))
            command = b"*3\r\n$3\r\nSET\r\n$14\r\nkey:%010d\r\n$100\r\n%s\r\n"
            connection.socket.sendall(b"".join(command % (number, os.urandom(100)) for number in numbers))
            assert connection.replies.read(5 * len(numbers)) == b"+OK\r\n" * len(numbers)


def resident_mb(server: Server) -> float:
    return int(Path(f"/proc/{server.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") / 1e6


def disk_mb(server: Server) -> float:
    # A merge may delete files meanwhile.
    return int(run("sh", "-c", 'du -s -B1 "$0" || true', server.directory / "db/data").split()[0]) / 1e6


def times_of(step: str, groups: list[Group]) -> list[float]:
    logs = "".join(member.log() for group in groups for member in group.members)
    return sorted(
        datetime.fromisoformat(it).timestamp() for it in re.findall(rf'^(\S+) .*step="{step}"', logs, re.MULTILINE)
    )


def write(groups: list[Group], is_over: threading.Event) -> list[tuple[float, float]]:
    """valkey-cli moves the lowest hash slots first. Returns the start and the duration of each write."""
    keys = [
        next(key for key in map(str, range(10**6)) if binascii.crc_hqx(key.encode(), 0) % 16384 == it)
        for it in (100, 8000)
    ]
    routers, writes, turn = [Router(groups) for _ in keys], [], 0
    while not is_over.is_set():
        turn += 1
        for key, router in zip(keys, routers, strict=True):
            began = time.time()
            assert router.ask("INCR", key) == turn
            writes.append((began, time.time() - began))
    return writes


def measure(stack: ExitStack, binary: str, directory: Path, count: int = 5_000_000, size: int = 1) -> None:
    groups = [start_group(stack, binary, directory / f"group-{at}", size) for at in range(3)]
    join(binary, groups)
    source, is_over = groups[0].leader(), threading.Event()
    fill(source, count)
    time.sleep(10)
    disk, memory = disk_mb(source), [resident_mb(source)]
    pool = stack.enter_context(ThreadPoolExecutor())
    stack.callback(is_over.set)
    writer, began = pool.submit(write, groups, is_over), time.monotonic()
    options = ["--cluster-use-empty-primaries", "--cluster-use-atomic-slot-migration"]
    rebalance = pool.submit(run, "valkey-cli", "--cluster", "rebalance", text(source), *options, timeout=3600)
    while not rebalance.done():
        memory.append(resident_mb(source))
        time.sleep(0.02)
    rebalance.result()
    moved, moving = time.monotonic() - began, max(memory) - memory[0]

    def is_purged() -> bool:
        memory.append(resident_mb(source))
        return sum(group.leader().try_ask("DBSIZE") or 0 for group in groups) == count + 2

    wait_for("the purge", is_purged, 3600)
    purged = time.monotonic() - began
    is_over.set()
    writes, sizes = writer.result(), [disk_mb(source)]
    while len(sizes) <= 30 or sizes[-1] < 0.99 * sizes[-31]:
        time.sleep(1)
        sizes.append(disk_mb(source))
    pauses = list(zip(times_of("frozen", groups), times_of("taken", groups), strict=True))
    near = [took for at, took in writes if any(at < end + 0.5 and at + took > start - 0.5 for start, end in pauses)]
    print(f"keys: {', '.join(str(group.leader().try_ask('DBSIZE')) for group in groups)}")
    print(f"rebalance: {moved:.1f} s; purged after {purged:.1f} s")
    print(f"pauses: {', '.join(f'{1000 * (end - start):.0f} ms' for start, end in pauses)}")
    longest = max(took for _, took in writes)
    print(f"longest write: {1000 * max(near):.0f} ms; at any time: {1000 * longest:.0f} ms of {len(writes)}")
    print(f"memory: {moving:.0f} MB above {memory[0]:.0f} MB; with the purge {max(memory) - memory[0]:.0f} MB")
    others = [round(disk_mb(group.leader())) for group in groups[1:]]
    print(f"disk: {disk:.0f} MB before, {sizes[-1]:.0f} MB after; the others {others}")


if len(sys.argv) < 3:
    sys.exit(__doc__)
exit_on_signals()
Path(sys.argv[2]).mkdir(parents=True, exist_ok=True)
with ExitStack() as exits:
    measure(exits, str(Path(sys.argv[1]).resolve()), Path(sys.argv[2]).resolve(), *map(int, sys.argv[3:5]))
