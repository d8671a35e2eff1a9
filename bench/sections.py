"""The sections of RESULTS.md: their rows, and the parameters that the JSON does not state."""

from dataclasses import dataclass, field

# The rows in a table: a text, or a parameter of the run with a factor.
Size = str | tuple[str, float]


@dataclass
class Rows:
    """Rows of one run that have the same parameters."""

    run: str
    size: Size
    value: str
    threads: int | str
    ids: list[str]
    # False if the peers' figures measure something else.
    has_peers: bool = True


@dataclass
class Section:
    title: str
    text: str
    rows: list[Rows]
    # For the servers, whose JSON has no bars: the peer, and the lowest ratio to it in each row.
    peer: str = ""
    bars: dict[str, float] = field(default_factory=dict)


def keys(factor: float = 1) -> Size:
    return ("keys", factor)


# The value sizes of cask tables, with their share of `--keys`.
CASK = {"100 B": keys(), "1 KiB": keys(1 / 2), "16 KiB": keys(1 / 32)}

APPLICATIONS = [
    Rows("headline", keys(1 / 10), "200 B", 1, ["feed, map", "feed, large_map"]),
    Rows("headline", keys(1 / 2000), "200 B", 1, ["queue"]),
    Rows("headline", keys(1 / 20), "16 B", 1, ["transfers, 1 thread", "synced transfers, 1 thread"]),
    Rows("headline", keys(1 / 20), "16 B", 4, ["transfers, 4 threads", "synced transfers, 4 threads"]),
    Rows("headline", keys(1 / 20), "16 B", 2, ["snapshots, fixed"]),
    Rows("headline", keys(1 / 20), "100 B", 2, ["snapshots, cask"]),
    Rows("headline", keys(1 / 40), "100 B", 2, ["index lookups"]),
    Rows("headline", keys(1 / 640), "100 B to 200 KB", 1, ["mixed sizes"]),
    Rows("headline", keys(1 / 20_000), "100 B", 1, ["tiny store"]),
]

# fmt: off
DURABLE = {
    "get P1": 1.1, "get P16": 1.3, "set P1": 1.1, "set P16": 1.7, "lpush P1": 1.0, "lpush P16": 1.3,
    "hset P1": 0.95, "hset P16": 0, "zadd P1": 0.6, "zadd P16": 0.35,
}
COMMANDS = ["incr", "mset", "lpop", "lrange_100", "sadd", "spop", "zpopmin"]
LARGE_COMMANDS = ["zrank", "lindex", "spop", "zpopmin"]
# The keys, the clients and the bar of each test.
ETCD = {"put, 1 client": ("growing", 1, 1.2), "put, 64 clients": ("growing", 64, 3),
        "put, 256 clients": ("growing", 256, 4), "range of 1,000 keys": ("1,000", 1, 2),
        "10,000 watchers": ("1", 10_000, 1)}
SERVERS = ["1 server", "3 members"]

SECTIONS = [
    Section("A published benchmark", "The phases of redb's benchmark that the headline table lacks. Keys have 24 bytes."
            " [Not all phases are atomic](README.md#rows-of-the-published-benchmark) in slotcask.", [
        Rows("headline", keys(1 / 10), "150 B", 1, ["individual writes"]),
        Rows("headline", keys(1 / 10), "150 B", 4, ["first reads, 4 threads"]),
        Rows("headline", keys(1 / 10), "150 B", 1,
             ["random reads", "removals", "retain", "extract_if", "pop", "sorted inserts"]),
    ]),
    Section("Fixed tables", "In the rows of opening and memory, fjall and redb have a quarter of the rows.", [
        Rows("headline", keys(), "64 B", 1, ["fixed miss"]),
        Rows("fixed", keys(), "64 B", 1,
             ["get_many(64)", "update", "put_many(64)", "put beside tickets", "1024 tickets in flight"]),
        Rows("stalls", ("stall_keys", 1), "64 B", 1, ["sustained updates", "stalls, p99.9", "stalls, p99.99"]),
        Rows("open", keys(), "64 B", 1, ["open after close", "open after kill -9"]),
        Rows("memory", keys(), "64 B", 1, ["memory, 2 M keys", "disk, part of 1.1 slots + log"]),
        Rows("memory", keys(1.55), "64 B", 1, ["memory, 3.1 M keys"]),
    ]),
    Section("Cask tables", "In the rows of opening, redb has a quarter of the rows.", [
        *(Rows("cask", size, value, 1,
               [f"cask load {value}", f"cask get {value}, uniform", f"cask get {value}, zipf"])
          for value, size in CASK.items()),
        *(Rows("cask-disk", size, value, depth, [f"cask disk get {value}, depth {depth}"])
          for value, size in CASK.items() for depth in (1, 16)),
        *(Rows("cask-merge", CASK[value], value, 1, [f"cask {value} p99.9, merge"]) for value in ("100 B", "1 KiB")),
        *(Rows("cask-memory", ("cask_keys", factor), "100 B", 1,
               [f"cask memory {name}, {what}" for what in ("16 B keys", "TTL adds", "keydir")])
          for name, factor in (("3 M", 0.6), ("8 M", 1.6))),
        Rows("cask-open", ("cask_keys", 1), "100 B", 1, ["cask open 100 B, hints", "cask open 100 B, no hints"]),
        Rows("cask-open", ("cask_keys", 1 / 4), "1 KiB", 1, ["cask open 1 KiB, no hints"]),
    ]),
    Section("Ordered tables", "*Beside ordered* is a table without an order. A cold scan includes the opening.", [
        Rows("ordered", keys(), "64 B", 1, ["range of 100, fixed, all bytes", "range of 100, fixed, keys",
                                            "new key, ordered", "put, ordered", "get, ordered"]),
        Rows("ordered", keys(), "100 B", 1, ["range of 100, all bytes", "range of 100, keys",
                                             "cask new key, ordered", "cask put, ordered", "cask get, ordered"]),
        Rows("ordered-memory", keys(), "64 B", 1, ["memory, order adds"]),
        Rows("ordered-memory", keys(), "100 B", 1, ["cask memory, order adds"]),
        Rows("ordered-cold", keys(), "150 B", 1, ["cold scan, equal memory", "cold scan", "cold scan, merged"]),
    ]),
    Section("Large tables", "slotcask, fjall and RocksDB read the table of their random load, with the merges that it"
            " left due. LMDB and redb read a sorted load. Each engine runs once.", [
        Rows("large", ("rows", 1), "100 B", 1, [
            "large random load", "large longest put", "large sorted load", "large cold get", "large cold scan",
            "large disk, merged", "large open after close", "large open after kill -9", "large peak memory"]),
        Rows("large", ("rows", 1), "100 B", 1, ["large reads per get"], has_peers=False),
    ]),
    Section("Mixed loads", "armdb-varmap does not compact meanwhile.", [
        Rows("mixed", keys(1 / 10), "1 KiB", 1, ["YCSB A", "YCSB B", "YCSB E, all bytes"]),
        Rows("mixed", "growing", "100 B", 2, ["sync put beside a load, p50", "sync put beside a load, p99.9"]),
    ]),
    Section("Typed maps", "Each call is compared with the same work by simpler calls. These tables fit in the"
            " processor's cache, so their gets are faster than those of the headline table.", [
        Rows("overhead", keys(1 / 100), "8 B", 1, ["map get, fixed", "map put, fixed", "map update, fixed",
                                                   "update_with, fixed", "transaction of 2 gets and 2 puts"]),
        Rows("overhead", keys(1 / 100), "41 B", 1,
             ["map get, cask", "map put, cask", "map update, cask", "update_with, cask"]),
    ]),
    Section("Indexes, queues and futures", "The indexed put has two indexes and no expiry time."
            " [armdb's guarantees differ](README.md#rows-of-indexes-queues-and-async-gets).", [
        Rows("app", "growing", "100 B", 1, ["indexed put", "indexed put, sync"]),
        Rows("app", "256", "100 B", 1,
             ["queue job", "queue job, 16 a call", "queue job, sync", "queue job, 16 a call, sync"]),
        Rows("app", keys(1 / 10), "8 B", 1, ["async get, fixed"]),
        Rows("app", keys(1 / 10), "100 B", 1, ["async get, cask"]),
    ]),
    Section("Replication", "Leader and follower share the cores and the disk. Puts do not wait for the follower.", [
        Rows("replicate", keys(), "64 B", 1, ["copy to a new follower"]),
        Rows("replicate", keys(), "64 B", 64, ["put with a follower"]),
    ]),
    Section("The server for Redis clients", "The peers use the same disk with `appendfsync always`. *P16* are"
            " pipelines of 16 commands, and *P1* single ones.", [
        *(Rows("served", "growing" if "lpush" in test else keys(), "3 to 20 B", 50, [f"durable {test}"])
          for test in DURABLE),
        Rows("served", keys(), "3 B", "1 beside 50", ["get p99 beside set"]),
        Rows("commands", keys(), "3 to 20 B", 50,
             [f"{test} P{depth}" for test in ("incr", "mset", "sadd") for depth in (1, 16)]),
        Rows("commands", "shrinking", "20 B", 50,
             [f"{test} P{depth}" for test in ("lpop", "spop", "zpopmin") for depth in (1, 16)]),
        Rows("commands", "growing", "3 B", 50, ["lrange_100 P1", "lrange_100 P16"]),
        Rows("commands", ("large", 1), "20 B", 50, [f"{test} large" for test in LARGE_COMMANDS]),
    ], "redis", {f"durable {test}": bar for test, bar in DURABLE.items() if bar}
       | {f"{test} large": 0.5 for test in LARGE_COMMANDS}),
    Section("Clusters and etcd's API", "All members and the client share the machine. The rows `SET` compare our Redis"
            " port with etcd's puts. The watchers' row counts events.", [
        *(Rows("etcd", size, "64 B", clients, [f"{servers}: {test}"])
          for servers in SERVERS for test, (size, clients, _) in ETCD.items()),
        Rows("etcd", "100,000", "64 B", 1, ["3 members: SET, 1 client"]),
        Rows("etcd", "100,000", "64 B", 256, ["3 members: SET, 256 clients"]),
    ], "etcd", {f"{servers}: {test}": bar for servers in SERVERS for test, (*_, bar) in ETCD.items()}
       | {"3 members: SET, 1 client": 1.2, "3 members: SET, 256 clients": 4}),
    Section("Raft log", "The rates count entries. Up to 4,096 flushes of one entry are in flight, or 64 of 100.", [
        Rows("raft", "growing", "256 B", 1, ["one at a time", "one a flush, many in flight", "100 a flush"]),
        Rows("raft", keys(5), "empty", 1, ["memory of an entry", "longest append beside a purge"]),
    ]),
    Section("Encryption", "An encrypted store is compared with a plain one.", [
        Rows("encryption", keys(1 / 2), "100 B", 1,
             ["encrypted load by puts", "encrypted bulk load", "encrypted get from disk", "encrypted cached get"]),
        Rows("encryption", keys(1 / 2), "100 B", 64, ["encrypted sync put, 64 threads"]),
    ]),
    Section("Archive", "The archive is a directory on the same disk. *Age* is the highest age of the newest restorable"
            " time.", [
        *(Rows("archive", keys(1 / 2), "100 B", threads, [name, f"{name}, age"]) for name, threads in
          (("archived sync put, 1 thread", 1), ("archived sync put, 32 threads", 32), ("archived put", 1))),
        Rows("archive", keys(1 / 2), "100 B", 1, ["restore of a base", "restore of chunks"]),
    ]),
]
# fmt: on
