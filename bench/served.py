#!/usr/bin/env python3
"""Measures the server for Redis clients beside Redis and Valkey with `appendfsync always`, and Kvrocks without syncs.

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
from statistics import harmonic_mean, median

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests"))
from harness.processes import exit_on_signals, session, stop
from harness.servers import Server, wait_for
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
# The default test of HSET always sends the same value, which changes nothing once the fields exist.
DURABLE = {"set": "-t set", "lpush": "-t lpush", "hset": "HSET myhash element:__rand_int__ __rand_int__", "zadd": "-t zadd", "get": "-t get"}
# The servers that sync each write before they answer.
SYNCING = ("slotcask", "redis", "valkey", "earlier")
ROWS = ["durable", "default", "large", "memory", "queue"]


class Kvrocks(Server):
    def arguments(self):
        (self.directory / "conf").write_text(f"bind 127.0.0.1\nport {self.port}\ndir {self.directory}\n")
        return ["-c", "conf"]


@contextmanager
def started(*names, cache=None):
    """Starts fresh servers. Yields them by name."""
    with tempfile.TemporaryDirectory(dir=options.dir) as scratch, ExitStack() as stack:
        place = Path(scratch).resolve()
        ours = [*options.serve.split(), *(["--value-cache", cache] if cache else [])]
        always = ["--appendonly", "yes", "--appendfsync", "always"]
        starts = {
            "slotcask": lambda: Server(options.slotcask, place / "slotcask", *ours),
            "earlier": lambda: Server(options.earlier, place / "earlier", *ours),
            "redis": lambda: Server(options.redis, place / "redis", *always),
            "valkey": lambda: Server(options.valkey, place / "valkey", *always),
            "kvrocks": lambda: Kvrocks(options.kvrocks, place / "kvrocks"),
        }
        yield {name: stack.enter_context(starts[name]()) for name in names if getattr(options, name)}


def tool(name, server, *arguments):
    beside_redis = Path(options.redis).with_name(name)
    return [beside_redis if beside_redis.exists() else name, "-h", "127.0.0.1", "-p", str(server.port), *map(str, arguments)]


def benchmark(server, requests, pipeline, *arguments, clients=None):
    """Returns requests per second, and in microseconds the server's processor time per request and the p99 of latency."""
    clock = (~server.process.pid << 3) | 2  # Linux's clock for all threads of that process
    before = time.clock_gettime(clock)
    command = tool("redis-benchmark", server, "-n", requests, "-c", clients or options.clients, "-P", pipeline, "--csv", *arguments)
    result = subprocess.run(command, capture_output=True, text=True, timeout=3600)
    if result.returncode != 0:
        sys.exit(f"{arguments} failed: {result.stderr}")
    _, rate, *_, p99_ms, _ = list(csv.reader(result.stdout.splitlines()))[-1]
    return float(rate), (time.clock_gettime(clock) - before) / requests * 1e6, float(p99_ms) * 1000


def fill(server, kind, key, count, scores=2**32):
    """Adds elements of 20 bytes, with the names that redis-benchmark draws. Scores are in no order."""
    name = {"list": "RPUSH", "set": "SADD", "zset": "ZADD", "hash": "HSET"}[kind]
    form = {"zset": "{1} element:{0:012}", "hash": "element:{0:012} {1}"}.get(kind, "element:{0:012}")
    with subprocess.Popen(tool("redis-cli", server, "--pipe", "--pipe-timeout", 600), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as cli:
        for first in range(0, count, 500):
            elements = (form.format(at, at * 2654435761 % scores) for at in range(first, min(first + 500, count)))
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
    report(label, figures, runs, ratios)
    return ratios


def report(label, figures, runs, ratios):
    print(f"{label:18}", *figures, *(f"to {name} {ratios[name]:5.2f}" for name in ratios), sep="  ", flush=True)
    results[label] = {"runs": runs, "ratios": ratios}


def chosen(tests):
    return [test for test in tests if not options.tests or test in options.tests.split(",")]


def fill_keys(server):
    benchmark(server, 5 * options.keys + 1000, 16, "-t", "set", *random_keys())


def random_keys():
    return ["-r", options.keys] if options.keys else []


def row_durable():
    for test in chosen(DURABLE):
        with started(*SYNCING) as servers:
            for server in servers.values():
                if test == "get":
                    fill_keys(server)
                elif kind := {"hset": "hash", "zadd": "zset"}.get(test):
                    fill(server, kind, f"my{kind}", options.keys, scores=options.keys)
            for pipeline in map(int, options.pipelines.split(",")):
                run = lambda server, requests: benchmark(server, requests, pipeline, *random_keys(), *DURABLE[test].split())
                # A short run warms the servers up, and shows how many requests fit into the time.
                burst = options.clients * pipeline
                rate = harmonic_mean(run(server, 4000 + 10 * burst)[0] for server in servers.values())
                requests = burst * max(round(rate * options.seconds / burst), 1)
                in_turns(f"durable {test} P{pipeline}", servers, lambda _, server: run(server, requests))
    if chosen(["p99"]):
        get_beside_writers()


def get_beside_writers():
    """One client reads while all others write. The writers' rate is shown too, because slower writers disturb less."""

    def measure(name):
        server = servers[name]
        writes = lambda: int(server.try_ask("INFO", "commandstats").split("cmdstat_set:calls=")[1].split(",")[0])
        command = tool("redis-benchmark", server, "-n", 100_000_000, "-c", options.clients, "-q", "-t", "set", *random_keys())
        idle = writes()
        with session(server.directory / "writers", *command) as writers:
            wait_for("the writers", lambda: writes() > idle + 10 * options.clients)
            before, start = writes(), time.monotonic()
            p99 = benchmark(server, max(round(1500 * options.seconds), 100), 1, "-t", "get", *random_keys(), clients=1)[2]
            if writers.poll() is not None:
                sys.exit(f"the writers of {name} have ended early")
            return p99, (writes() - before) / (time.monotonic() - start)

    with started(*SYNCING) as servers:
        for server in servers.values():
            fill_keys(server)
        label, runs = "get p99 beside set", alternate(servers, options.rounds, measure)
    p99s = {name: [run[0] for run in runs[name]] for name in runs}
    ratios = {name: ratio(p99s[name], p99s["slotcask"]) for name in list(runs)[1:]}
    json_rows.append(json_row("served", label, p99s) | {"unit": "us", "better": "lower"})
    figures = (f"{name} {median(p99s[name]):7.0f} us {median(run[1] for run in runs[name]):8.0f}/s" for name in runs)
    report(label, figures, runs, ratios)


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
                return benchmark(server, requests, pipeline, "-t", test, *random_keys())

            with started(*SYNCING, "kvrocks") as servers:
                for server in servers.values() if test == "get" else ():
                    fill_keys(server)
                rows[test] = in_turns(f"{test} P{pipeline}", servers, measure)
        writes = [ratios["redis"] for test, ratios in rows.items() if not test.startswith(READS) and test != "set"]
        if writes:
            print(f"writes other than SET, to redis: median {median(writes):.2f}, lowest {min(writes):.2f}")
        if options.kvrocks and rows:
            print("lowest to kvrocks: {:.2f} ({})".format(*min((ratios["kvrocks"], test) for test, ratios in rows.items())))


def row_large():
    for test in chosen(LARGE):
        kind, command = LARGE[test]
        with started(*SYNCING) as servers:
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
parser.add_argument("--valkey", type=program, help="valkey-server; left out if not given")
parser.add_argument("--earlier", type=program, help="another build of slotcask; left out if not given")
parser.add_argument("--kvrocks", type=program, help="left out if not given")
parser.add_argument("--rows", default=",".join(ROWS), help="the groups of rows")
parser.add_argument("--tests", help="only these tests or types, such as get,set,p99,zrank,hash")
parser.add_argument("--pipelines", default="1,16", help="commands per pipeline in the rows `durable` and `default`")
parser.add_argument("--rounds", type=int, default=5, help="runs of each server in a row")
parser.add_argument("--requests", type=int, default=100_000, help="requests of a run; four times as many with pipelines")
parser.add_argument("--seconds", type=float, default=1, help="average length of a run in the rows `durable`, instead of --requests")
parser.add_argument("--clients", type=int, default=50, help="connections")
parser.add_argument("--keys", type=int, default=100_000, help="random keys and elements in the rows `durable` and `default`; 0 for a single one")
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
    names = {name: Path(path).name for name in (*SYNCING, "kvrocks", "dir", "json") if (path := getattr(options, name))}
    Path(options.json).write_text(json.dumps({"options": vars(options) | names, "results": results, "rows": json_rows}))
