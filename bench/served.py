#!/usr/bin/env python3
"""Measures the server for Redis clients beside Redis with `appendfsync always`, and Kvrocks without syncs.

Starts the servers on loopback, lets them take turns, and prints medians. A ratio is that of the medians, and
above 1 where slotcask is better. Needs redis-benchmark and redis-cli. bench/README.md describes the rows.
"""

import argparse
import csv
import json
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests"))
from harness.processes import exit_on_signals, stop
from harness.servers import Server
from turns import alternate, json_row, program, ratio

TESTS = "ping_inline ping_mbulk set get incr lpush rpush lpop rpop sadd hset spop zadd zpopmin lrange_100 lrange_300 lrange_500 lrange_600 mset"
READS = ("ping", "get", "lrange")
# A pop of an empty key costs nothing, so each of these tests gets as many elements as it pops.
POPS = {"lpop": ("list", "mylist"), "rpop": ("list", "mylist"), "spop": ("set", "myset"), "zpopmin": ("zset", "myzset")}
LARGE = {
    "zrank": ("zset", "ZRANK large element:__rand_int__"),
    "lindex": ("list", "LINDEX large {middle}"),
    "spop": ("set", "SPOP large"),
    "zpopmin": ("zset", "ZPOPMIN large"),
}
ROWS = ["default", "large", "memory", "queue"]


class Kvrocks(Server):
    def arguments(self):
        (self.directory / "conf").write_text(f"bind 127.0.0.1\nport {self.port}\ndir {self.directory}\n")
        return ["-c", "conf"]


@contextmanager
def started(*names, cache=None):
    """Starts fresh servers. Yields them by name."""
    with tempfile.TemporaryDirectory(dir=options.dir) as scratch, ExitStack() as stack:
        place = Path(scratch).resolve()
        starts = {
            "slotcask": lambda: Server(options.slotcask, place / "slotcask", *options.serve.split(), *(["--value-cache", cache] if cache else [])),
            "redis": lambda: Server(options.redis, place / "redis", "--appendonly", "yes", "--appendfsync", "always"),
            "kvrocks": lambda: Kvrocks(options.kvrocks, place / "kvrocks"),
        }
        yield {name: stack.enter_context(starts[name]()) for name in names if getattr(options, name)}


def tool(name, server, *arguments):
    beside_redis = Path(options.redis).with_name(name)
    return [beside_redis if beside_redis.exists() else name, "-h", "127.0.0.1", "-p", str(server.port), *map(str, arguments)]


def benchmark(server, requests, pipeline, *arguments):
    """Returns requests per second, and the server's processor time per request in microseconds."""
    clock = (~server.process.pid << 3) | 2  # Linux's clock for all threads of that process
    before = time.clock_gettime(clock)
    command = tool("redis-benchmark", server, "-n", requests, "-c", options.clients, "-P", pipeline, "--csv", *arguments)
    result = subprocess.run(command, capture_output=True, text=True, timeout=3600)
    if result.returncode != 0:
        sys.exit(f"{arguments} failed: {result.stderr}")
    rate = float(list(csv.reader(result.stdout.splitlines()))[-1][1])
    return rate, (time.clock_gettime(clock) - before) / requests * 1e6


def fill(server, kind, key, count):
    """Adds elements of 20 bytes, with the names that redis-benchmark draws. Scores are in no order."""
    name = {"list": "RPUSH", "set": "SADD", "zset": "ZADD", "hash": "HSET"}[kind]
    form = {"zset": "{1} element:{0:012}", "hash": "element:{0:012} {1}"}.get(kind, "element:{0:012}")
    with subprocess.Popen(tool("redis-cli", server, "--pipe", "--pipe-timeout", 600), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as cli:
        for first in range(0, count, 500):
            elements = (form.format(at, at * 2654435761 % 2**32) for at in range(first, min(first + 500, count)))
            cli.stdin.write(f"{name} {key} {' '.join(elements)}\r\n".encode())
        output = cli.communicate()[0]
    if cli.returncode != 0:
        sys.exit(f"cannot fill a {kind}: {output[-300:]}")


def in_turns(label, servers, measure):
    """Prints one row, and returns the ratios to the peers."""
    names, runs = list(servers), alternate(servers, options.rounds, lambda name: measure(name, servers[name]))
    rates = {name: [run[0] for run in runs[name]] for name in names}
    ratios = {name: ratio(rates["slotcask"], rates[name]) for name in names[1:]}
    json_rows.append(json_row("served", label, rates))
    figures = (f"{name} {median(run[0] for run in runs[name]):8.0f}/s {median(run[1] for run in runs[name]):7.1f} us" for name in names)
    print(f"{label:18}", *figures, *(f"to {name} {ratios[name]:5.2f}" for name in ratios), sep="  ", flush=True)
    results[label] = {"runs": runs, "ratios": ratios}
    return ratios


def chosen(tests):
    return [test for test in tests if not options.tests or test in options.tests.split(",")]


def row_default():
    for pipeline in map(int, options.pipelines.split(",")):
        rows = {}
        for test in chosen(TESTS.split()):

            def measure(name, server):
                requests = options.requests * (1 if pipeline == 1 else 4)
                if test.startswith("lrange") or (name == "kvrocks" and test in ("spop", "zpopmin")):
                    requests = max(requests // 20, options.clients * pipeline)
                if test in POPS:
                    server.try_ask("DEL", POPS[test][1])
                    fill(server, *POPS[test], requests + options.clients * pipeline)
                return benchmark(server, requests, pipeline, "-t", test, *(["-r", options.keys] if options.keys else []))

            with started("slotcask", "redis", "kvrocks") as servers:
                for server in servers.values() if test == "get" else ():
                    benchmark(server, 5 * options.keys + 1000, 16, "-t", "set", *(["-r", options.keys] if options.keys else []))
                rows[test] = in_turns(f"{test} P{pipeline}", servers, measure)
        writes = [ratios["redis"] for test, ratios in rows.items() if not test.startswith(READS) and test != "set"]
        if writes:
            print(f"writes other than SET, to redis: median {median(writes):.2f}, lowest {min(writes):.2f}")
        if options.kvrocks and rows:
            print("lowest to kvrocks: {:.2f} ({})".format(*min((ratios["kvrocks"], test) for test, ratios in rows.items())))


def row_large():
    for test in chosen(LARGE):
        kind, command = LARGE[test]
        with started("slotcask", "redis") as servers:
            for server in servers.values():
                fill(server, kind, "large", options.large)
            # All rounds together pop at most a fifth of the elements.
            requests = min(options.requests, options.large // 5 // options.rounds)
            words = command.format(middle=options.large // 2).split()
            in_turns(f"{test} large", servers, lambda _, server: benchmark(server, requests, 1, "-r", options.large, *words))


def resident(server):
    """The process's memory in MiB, without mapped files."""
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def row_memory():
    for kind in chosen(["hash", "list", "zset"]):
        with started("slotcask", "redis", cache=f"{options.cache}M") as servers:
            grown = {}
            for name, server in servers.items():
                empty = resident(server)
                fill(server, kind, "large", options.elements)
                grown[name] = resident(server) - empty
                if name == "slotcask":
                    stop(server.process, 600)
                    server.start()
                    server.wait()
                    grown["reopened"] = resident(server) - empty
        share = max(grown["slotcask"] - options.cache, 0) / max(grown["redis"], 1)
        print(
            f"memory of a {kind:4}  slotcask {grown['slotcask']:.0f} MiB with a cache of {options.cache}, {grown['reopened']:.0f} after a restart"
            f"  redis {grown['redis']:.0f} MiB  share beside the cache {share:.2f}",
            flush=True,
        )
        results[f"memory {kind}"] = grown


def row_queue():
    with started("slotcask") as servers:
        server = servers["slotcask"]
        disk = lambda *more: int(subprocess.run(["du", "-sk", *more, server.directory], capture_output=True).stdout.split()[0]) / 1024
        fill(server, "list", "queue", options.pops // 100)
        rates, sizes = [], []
        for _ in range(20):
            benchmark(server, options.pops // 20, 16, "RPUSH", "queue", "x" * 100)
            rates.append(benchmark(server, options.pops // 20, 16, "LPOP", "queue")[0])
            sizes.append(disk())
        while server.try_ask("LPOP", "queue", 10_000) and server.try_ask("EXISTS", "queue"):
            pass
        time.sleep(options.rest)
        first, last = median(rates[:3]), median(rates[-3:])
        print(f"queue, {options.pops} pops  first {first:.0f}/s  last {last:.0f}/s  ratio {last / first:.2f}")
        print(f"its disk, with the log  first {sizes[0]:.0f} MiB  largest {max(sizes):.0f}  last {sizes[-1]:.0f}  empty {disk():.0f}")
        print(f"without the log, whose size is fixed  empty {disk('--exclude=log-*'):.0f} MiB")
        results["queue"] = {"rates": rates, "sizes": [*sizes, disk()]}


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
parser.add_argument("slotcask", type=program, help="a release build")
parser.add_argument("--redis", type=program, default="redis-server", help="redis-benchmark and redis-cli beside it are preferred")
parser.add_argument("--kvrocks", type=program, help="left out if not given")
parser.add_argument("--rows", default=",".join(ROWS), help="the groups of rows")
parser.add_argument("--tests", help="only these tests or types, such as get,set,zrank,hash")
parser.add_argument("--pipelines", default="1,16", help="commands per pipeline in the default tests")
parser.add_argument("--rounds", type=int, default=5, help="runs of each server in a row")
parser.add_argument("--requests", type=int, default=100_000, help="requests of a run; four times as many with pipelines")
parser.add_argument("--clients", type=int, default=50, help="connections")
parser.add_argument("--keys", type=int, default=100_000, help="random keys and elements in the default tests; 0 for a single one")
parser.add_argument("--large", type=int, default=1_000_000, help="elements in the rows `large`")
parser.add_argument("--elements", type=int, default=10_000_000, help="elements in the rows `memory`")
parser.add_argument("--cache", type=int, default=16, help="MiB of slotcask's value cache in the rows `memory`")
parser.add_argument("--pops", type=int, default=10_000_000, help="pops in the row `queue`")
parser.add_argument("--rest", type=int, default=60, help="seconds before the space of the empty queue is measured")
parser.add_argument("--serve", default="", help="further options of `slotcask serve`")
parser.add_argument("--dir", default=".", help="a directory on the device to measure")
parser.add_argument("--json", help="a file for the figures of all rounds")
options, results, json_rows = parser.parse_args(), {}, []
if unknown := set(options.rows.split(",")) - set(ROWS):
    parser.error(f"there are no rows {', '.join(unknown)}; choose from {', '.join(ROWS)}")
exit_on_signals()
for row in options.rows.split(","):
    globals()[f"row_{row}"]()
if options.json:
    # Results are published, so they name no directories of this machine.
    names = {name: Path(path).name for name in ("slotcask", "redis", "kvrocks", "dir", "json") if (path := getattr(options, name))}
    Path(options.json).write_text(json.dumps({"options": vars(options) | names, "results": results, "rows": json_rows}))
