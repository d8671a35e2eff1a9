#!/usr/bin/env python3
"""Measures etcd's API beside etcd, with one server and with three members, and a cluster's writes for Redis clients.

Starts fresh servers on loopback for each row, lets them take turns, and prints medians. A ratio is that of the
medians, and above 1 where slotcask is better. Needs redis-benchmark. bench/README.md describes the rows.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests"))
from harness.ports import reserve_port
from harness.processes import exit_on_signals, kill, spawn
from harness.servers import Cluster, wait_for
from turns import alternate, json_row, program, ratio

WORKLOADS = {
    "put, 1 client": ("put", 1),
    "put, 64 clients": ("put", 64),
    "put, 256 clients": ("put", 256),
    "range of 1,000 keys": ("range", 1),
    "10,000 watchers": ("watch", 10_000),
}
# The clients of each row, and their share of --sets.
SETS = {"SET, 1 client": (1, 3 / 80), "SET, 256 clients": (256, 1)}


def slotcask_arguments(at: int, client: str, peers: list[str]) -> list[str]:
    cluster = ["--cluster", ",".join(peers), "--advertise", peers[at], "--cluster-secret-file", "secret"]
    return ["serve", f"db{at}", "--listen", "none", "--etcd", client, *(cluster if len(peers) > 1 else [])]


def etcd_arguments(at: int, client: str, peers: list[str]) -> list[str]:
    return [
        f"--name=db{at}",
        *(f"--{option}-client-urls=http://{client}" for option in ("listen", "advertise")),
        *(f"--{option}-peer-urls=http://{peers[at]}" for option in ("listen", "initial-advertise")),
        "--initial-cluster=" + ",".join(f"db{other}=http://{peer}" for other, peer in enumerate(peers)),
    ]


def page(address: str, path: str) -> bytes:
    """The body of a page, or nothing if the server is not ready."""
    try:
        with closing(HTTPConnection(address, timeout=10)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.read() if answer.status == 200 else b""
    except (OSError, HTTPException):
        return b""


@contextmanager
def started(name: str, members: int) -> Iterator[list[str]]:
    """Starts fresh members. Yields their addresses for clients."""
    clients, peers = ([f"127.0.0.1:{reserve_port()}" for _ in range(members)] for _ in range(2))
    arguments = etcd_arguments if name == "etcd" else slotcask_arguments
    with tempfile.TemporaryDirectory(dir=options.dir) as place, ExitStack() as stack:
        Path(place, "secret").touch(0o600)
        Path(place, "secret").write_text("a secret that members share")
        processes = []
        for at, client in enumerate(clients):
            # Both servers would read options from the environment.
            command = [getattr(options, name), *arguments(at, client, peers)]
            processes.append(spawn(f"{place}/members", *command, cwd=place, env={}))
            stack.callback(kill, processes[-1])

        def is_healthy() -> bool:
            if any(process.poll() is not None for process in processes):
                sys.exit(f"{name} has ended:\n{Path(place, 'members.log').read_text(errors='replace')}")
            return all(page(client, "/health") for client in clients)

        wait_for(f"{name} to answer", is_healthy)
        yield clients


def output(*command: object) -> str:
    return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, text=True, check=True, timeout=600).stdout


def etcd_rate(members: list[str], workload: str, clients: int) -> float:
    leaders = wait_for("a leader", lambda: [at for at in members if b"\netcd_server_is_leader 1" in page(at, "/metrics")])
    result = output(options.slotcask, "etcd", "bench", leaders[0], workload, "--clients", clients, "--time", options.time, "--json")
    return float(json.loads(result)["per_second"])


def set_rate(cluster: Cluster, clients: int, requests: int) -> float:
    sizes = ["-c", clients, "-n", requests, "-d", 64, "-r", 100_000]
    result = output(options.redis_benchmark, "-h", "127.0.0.1", "-p", cluster.leader().port, "-t", "set", *sizes, "--csv")
    return float(result.splitlines()[-1].split(",")[1].strip('"'))


def report(label: str, rates: dict[str, list[float]]) -> dict[str, Any]:
    figures = (f"{name} {median(rounds):9.0f}/s" for name, rounds in rates.items())
    print(f"{label:32}", *figures, f"ratio {ratio(rates['slotcask'], rates['etcd']):5.2f}", sep="  ", flush=True)
    return json_row("etcd", label, rates)


def rows() -> Iterator[dict[str, Any]]:
    for members, prefix in ((1, "1 server"), (3, "3 members")):
        for label, workload in WORKLOADS.items():
            with started("slotcask", members) as ours, started("etcd", members) as theirs:
                servers = {"slotcask": ours, "etcd": theirs}
                yield report(f"{prefix}: {label}", alternate(servers, options.rounds, lambda name: etcd_rate(servers[name], *workload)))
    for label, (clients, share) in SETS.items():
        with tempfile.TemporaryDirectory(dir=options.dir) as place, started("etcd", 3) as theirs:
            with Cluster(options.slotcask, Path(place).resolve() / "cluster") as cluster:

                def rate(name: str) -> float:
                    return etcd_rate(theirs, "put", clients) if name == "etcd" else set_rate(cluster, clients, max(round(share * options.sets), 1))

                yield report(f"3 members: {label}", alternate(["slotcask", "etcd"], options.rounds, rate))


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
parser.add_argument("slotcask", type=program, help="a release build")
parser.add_argument("--etcd", type=program, default="etcd", help="the server to compare with")
parser.add_argument("--redis-benchmark", type=program, default="redis-benchmark", help="the client of the rows SET")
parser.add_argument("--rounds", type=int, default=3, help="runs of each server in a row")
parser.add_argument("--time", default="2s", help="duration of a run of `slotcask etcd bench`")
parser.add_argument("--sets", type=int, default=80_000, help="requests of 256 clients in a run of SET; one client sends fewer")
parser.add_argument("--dir", default=".", help="a directory on the device to measure")
parser.add_argument("--json", help="a file for the figures of all rounds")
options = parser.parse_args()
exit_on_signals()
measured = list(rows())
if options.json:
    Path(options.json).write_text(json.dumps({"rows": measured}))
