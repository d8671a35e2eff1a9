"""Unchanged cluster clients run while valkey-cli spreads the hash slots over three groups, and while one leaves."""

import os
import re
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from harness.groups import join, start_group, text
from harness.processes import run, session
from harness.servers import wait_for

HERE = Path(__file__).resolve().parent


def check(stack: ExitStack, binary: str, directory: Path) -> None:
    groups = [start_group(stack, binary, directory / f"group-{at}", 3) for at in range(3)]
    join(binary, groups[:1])
    first, end = groups[0].leader(), directory / "end"
    commands = {
        "redis-py": [os.environ.get("REDIS_PYTHON", sys.executable), "-B", HERE / "with_redis_py.py"],
        "node": ["node", HERE / "with_node.js"],
    }
    clients = {
        name: stack.enter_context(session(directory / name, *it, first.port, end)) for name, it in commands.items()
    }
    logs = [directory / f"{name}.log" for name in clients]
    wait_for("the clients", lambda: all(log.read_text() for log in logs))
    join(binary, groups)
    tool = ["valkey-cli", "--cluster-use-atomic-slot-migration", "--cluster"]
    run(*tool, "rebalance", text(first), "--cluster-use-empty-primaries")
    wait_for("all nodes to agree", lambda: "All 16384 slots covered" in run(*tool, "check", text(first)), 5)
    counts = re.findall(r"\| (\d+) slots \| 2 replicas", run(*tool, "info", text(first)))
    assert len(counts) == 3 and all(5400 < int(count) < 5500 for count in counts), counts
    ids = [group.leader().try_ask("CLUSTER", "MYID") for group in groups]
    run(
        *tool,
        "reshard",
        text(first),
        "--cluster-from",
        "all",
        "--cluster-to",
        ids[1],
        "--cluster-slots",
        3000,
        "--cluster-yes",
    )
    time.sleep(2)
    run(binary, "group", "remove", text(groups[1].members[0]))
    time.sleep(2)
    assert "All 16384 slots covered" in run(*tool, "check", text(first))
    end.touch()
    for client, log in zip(clients.values(), logs, strict=True):
        assert client.wait(120) == 0, log.read_text()
        print(f"  {log.read_text().splitlines()[-1]}")
