#!/usr/bin/env -S python3 -B
"""Upgrades two groups of three, one member at a time under load: upgrade.py OLD_BINARY NEW_BINARY DIRECTORY.

Hash slots move both ways under each mixture of the leaders' releases. The loads judge every answer at the end.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
sys.path.append(str(Path(__file__).resolve().parents[1] / "together"))

from harness.groups import Router, await_move, begin_move, join, start_group, text
from harness.processes import attempt, exit_on_signals, run, stop
from harness.servers import Group, Server, wait_for
from load import FIRST, LAST, Count, Expiring, Jobs, Load, Register, SortedSet


def restart(member: Server, binary: str) -> None:
    assert stop(member.process, 120) == 0, member.log()
    member.command[0] = binary
    member.start()
    member.wait()


def lead(binary: str, member: Server) -> None:
    wait_for("a switchover", lambda: member.leads() or attempt(binary, "switchover", text(member)).returncode == 0)


def move_there_and_back(groups: list[Group]) -> None:
    for source, target in (groups, groups[::-1]):
        # A change of leaders, or the purge after the last move, may end an attempt.
        ends = (await_move(source, begin_move(source, target, FIRST, LAST)) for _ in range(4))
        assert any(ended["state"] == "success" for ended in ends), "no move succeeds"


def check(stack: ExitStack, old: str, new: str, directory: Path) -> None:
    groups = [start_group(stack, old, directory / name, 3) for name in ("first", "second")]
    join(old, groups)
    jobs, is_over = Jobs(), threading.Event()
    loads: list[Load] = [Register(), Count(), jobs, Expiring(), SortedSet(Router(groups), 2)]

    def work(load: Load) -> None:
        router = Router(groups)
        while not is_over.wait(0.02):
            load.step(router)

    pool = stack.enter_context(ThreadPoolExecutor(len(loads)))
    stack.callback(is_over.set)
    workers = [pool.submit(work, load) for load in loads]
    move_there_and_back(groups)
    for at in range(3):
        for group in groups:
            restart(group.members[at], new)
            jobs.kills += 1
            # The last member keeps the old release until the last round.
            lead(new, group.members[2 if at == 1 else at])
            move_there_and_back(groups)
    is_over.set()
    for worker in workers:
        worker.result()
    print("two groups:", "; ".join(load.judge(Router(groups)) for load in loads), flush=True)
    for group in groups:
        run(new, "cluster", "check", text(group.leader()))
        wait_for("a healthy group", lambda it=group: attempt(new, "health", text(it.leader())).returncode == 0)


if len(sys.argv) != 4:
    sys.exit(__doc__)
exit_on_signals()
with ExitStack() as outer:
    check(outer, str(Path(sys.argv[1]).resolve()), str(Path(sys.argv[2]).resolve()), Path(sys.argv[3]).resolve())
