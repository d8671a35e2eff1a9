"""Clients that read, write and compare-and-set a shared register, and record its history."""

import math
import time
from abc import abstractmethod

from client import Client, Connection
from harness.resp import NoEffect
from linearizable import Operation
from members import Cluster
from wire import Etcd, Redis, b64, pairs_of


class Register(Client[Connection]):
    """Stays with one member, also while that is cut off. A client that only reads is then not held up by a write."""

    def __init__(self, name: str, cluster: Cluster, host: str, writes: bool, history: list[Operation]) -> None:
        super().__init__(f"{name} {'writer' if writes else 'reader'} at {host}", 0.1)
        self.cluster, self.host, self.writes, self.history, self.last = cluster, host, writes, history, ""

    @abstractmethod
    def read(self, connection: Connection) -> str: ...

    @abstractmethod
    def write(self, connection: Connection, value: str) -> None: ...

    @abstractmethod
    def swap(self, connection: Connection, expected: str, value: str) -> str:
        """Writes if the register has `expected`. Returns the value that it had."""

    def step(self, connection: Connection) -> None:
        kind = self.random.choice(["read", "write", "swap", "swap"]) if self.writes else "read"
        value, began = f"{self.host}/{self.steps + self.errors}", time.monotonic()
        try:
            if kind == "read":
                saw, wrote = self.read(connection), None
            elif kind == "write":
                self.write(connection, value)
                saw, wrote = None, value
            else:
                saw = self.swap(connection, self.last, value)
                wrote = value if saw == self.last else None
        except OSError as error:
            if kind != "read" and not isinstance(error, NoEffect):
                self.history.append(Operation(began, math.inf, self.last if kind == "swap" else None, value))
            raise
        self.history.append(Operation(began, time.monotonic(), saw, wrote))
        self.last = wrote or saw or ""


class RedisRegister(Register[Redis]):
    KEY = "app:register"
    SWAP = "local had = redis.call('GET', KEYS[1]) or '' if had == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) end return had"

    def connect(self) -> Redis:
        return Redis(self.host, self.cluster.user("app"))

    def read(self, connection: Redis) -> str:
        return connection.ask("GET", self.KEY) or ""

    def write(self, connection: Redis, value: str) -> None:
        connection.ask("SET", self.KEY, value)

    def swap(self, connection: Redis, expected: str, value: str) -> str:
        return str(connection.ask("EVAL", self.SWAP, 1, self.KEY, expected, value))


class EtcdRegister(Register[Etcd]):
    KEY = "/app/register"

    def connect(self) -> Etcd:
        return Etcd(self.host, "app")

    def read(self, connection: Etcd) -> str:
        return pairs_of(connection.call("kv/range", key=b64(self.KEY))).get(self.KEY, "")

    def write(self, connection: Etcd, value: str) -> None:
        connection.call("kv/put", key=b64(self.KEY), value=b64(value))

    def swap(self, connection: Etcd, expected: str, value: str) -> str:
        key = {"key": b64(self.KEY)}
        equal = {"target": "VALUE", "value": b64(expected)} if expected else {"target": "VERSION", "version": "0"}
        get, put = {"request_range": key}, {"request_put": key | {"value": b64(value)}}
        answer = connection.call("kv/txn", compare=[key | equal], success=[get, put], failure=[get])
        return pairs_of(answer["responses"][0]["response_range"]).get(self.KEY, "")
