"""Kills either leader at each step of a move. A step is logged before its commit, so the kill races with that."""

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness.groups import Router, await_move, begin_move, join, start_group
from harness.processes import run, stop
from harness.servers import Group, Server, wait_for
from load import FIRST, LAST, Count, Expiring, Jobs, Load, Register, SortedSet

# The steps in the log, and whether the source logs them.
STEPS = {
    "requested": True,
    "copying": True,
    "receiving": False,
    "closing": True,
    "frozen": True,
    "received": False,
    "given": True,
    "taken": False,
    "success": True,
}


def kill_at(step: str, teller: Server, victim: Server, ready: threading.Event, is_over: threading.Event) -> bool:
    """Returns whether the step has come before the end of the move."""
    with open(teller.directory / "server.log", errors="replace") as log:
        log.seek(0, os.SEEK_END)
        ready.set()
        seen = ""
        while f'step="{step}"' not in (seen := seen[-100:] + log.read()):
            if is_over.is_set():
                return False
            time.sleep(0.0002)
    victim.kill()
    return True


def settle(groups: list[Group]) -> None:
    for member in (member for group in groups for member in group.members):
        if member.process.poll() is not None:
            member.start()
        member.wait()


def move_with_kill(
    pool: ThreadPoolExecutor, source: Group, target: Group, step: str, kills_source: bool
) -> tuple[bool, str]:
    teller, victim = (source if STEPS[step] else target).leader(), (source if kills_source else target).leader()
    ready, is_over = threading.Event(), threading.Event()
    killer = pool.submit(kill_at, step, teller, victim, ready, is_over)
    ready.wait()
    try:
        ended = await_move(source, begin_move(source, target, FIRST, LAST))
    finally:
        is_over.set()
    has_killed = killer.result()
    print(f"  {step}, {'source' if kills_source else 'target'}: {ended['state']} {ended['message']}", flush=True)
    settle([source, target])
    return has_killed, ended["state"]


def check_stores(binary: str, groups: list[Group]) -> None:
    """The first group has the hash slots, so the second must lose all rows."""
    wait_for("the purge", lambda: groups[1].leader().try_ask("DBSIZE") == 0, 300)
    wait_for("its last step", lambda: 'step="purged"' in "".join(it.log()[-2000:] for it in groups[1].members), 300)
    for group in groups:
        run(binary, "cluster", "check", f"127.0.0.1:{group.leader().port}")
        for member in group.members:
            assert stop(member.process, 120) == 0, member.log()
        for member in group.members:
            data = member.directory / "db/data"
            report = json.loads(run(binary, "--json", "check", data / (data / "current").read_text().strip("\0\n")))
            parts = report.get("parts", 0)
            assert not report.get("parts_to_sweep") and (parts > 0) == (group is groups[0]), (
                f"{member.directory}: {report}"
            )


def check(stack: ExitStack, binary: str, directory: Path) -> None:
    groups = [start_group(stack, binary, directory / name, 3) for name in ("first", "second")]
    join(binary, groups)
    everyone = list(groups)
    router, jobs, is_over = Router(everyone), Jobs(), threading.Event()
    zset = SortedSet(router, int(os.environ.get("ZSET_MB", "100")))
    loads: list[tuple[Load, int]] = [(Register(), 3), (Count(), 2), (jobs, 3), (Expiring(), 1), (zset, 1)]

    def work(load: Load) -> None:
        own = Router(everyone)
        while not is_over.wait(0.02):
            load.step(own)

    pool = stack.enter_context(ThreadPoolExecutor(16))
    stack.callback(is_over.set)
    workers = [pool.submit(work, load) for load, threads in loads for _ in range(threads)]
    successes = 0
    for step, kills_source in ((step, it) for step in STEPS for it in (True, False)):
        for attempt in range(4):
            assert attempt < 3, f"no move reaches the step {step}"
            has_killed, state = move_with_kill(pool, groups[0], groups[1], step, kills_source)
            jobs.kills += has_killed
            if state == "success":
                groups.reverse()
                successes += 1
            for worker in (it for it in workers if it.done()):
                worker.result()
            if has_killed:
                break
    assert successes >= 6, "the hash slots have hardly moved"
    is_over.set()
    for worker in workers:
        worker.result()
    print(
        f"  {jobs.kills} kills, {successes} moves;",
        "; ".join(load.judge(Router(everyone)) for load, _ in loads),
        flush=True,
    )
    check_stores(binary, groups)
