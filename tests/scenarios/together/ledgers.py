"""Clients that make numbered writes. Each write is verified when a later one replaces it, so the live data has a bound."""

import time
from abc import abstractmethod
from bisect import bisect

from checks import check
from client import Client, Connection
from members import HOSTS, Cluster
from wire import Etcd, Redis, b64, pairs_of

SLOTS = 64
# The cluster's clock and this script's clock differ by less than this many seconds.
SLACK = 0.01


class Ledger(Client[Connection]):
    """Repeats each write until it is acknowledged, and records when it began and when it was answered."""

    def __init__(self, name: str, pause: float) -> None:
        super().__init__(name, pause)
        self.began: list[float] = []
        self.answered: list[float] = []
        self.repeated: set[int] = set()

    @abstractmethod
    def write(self, connection: Connection, number: int) -> None: ...

    @abstractmethod
    def audit(self, host: str, since: float, until: float | None) -> None:
        """Checks that a server has the state of a moment between these times. Without `until`, the server is live."""

    def step(self, connection: Connection) -> None:
        number = len(self.answered) + 1
        if len(self.began) < number:
            self.began.append(time.time())
        else:
            self.repeated.add(number)
        self.write(connection, number)
        self.answered.append(time.time())

    def check_count(self, count: int, since: float, until: float | None) -> None:
        least, most = bisect(self.answered, since - SLACK), bisect(self.began, (until or time.time()) + SLACK)
        check(least <= count <= most, f"{self.name} has {count} writes at {since}, and not {least} to {most}")


class Ring(Ledger[Connection]):
    """Write N sets a counter from N - 1 to N, and replaces slot N % SLOTS in the same transaction."""

    def value(self, number: int) -> str | None:
        return str(number) if number > 0 else None

    def check_replaced(self, number: int, count: int, slot: str | None) -> None:
        is_applied = count == number and number in self.repeated
        check(is_applied or count == number - 1, f"write {number} found the counter at {count}")
        check(slot == self.value(number if is_applied else number - SLOTS), f"write {number} found {slot!r:.40} in its slot")

    def check_slots(self, count: int, slots: list[str | None]) -> None:
        for number in range(count, count - SLOTS, -1):
            check(slots[number % SLOTS] == self.value(number), f"{self.name} lacks write {number} of {count}")


class RedisLedger(Ring[Redis]):
    WRITE = """
        local count, slot = tonumber(redis.call('GET', KEYS[1]) or 0), redis.call('GET', KEYS[2])
        if count == ARGV[1] - 1 then redis.call('MSET', KEYS[1], ARGV[1], KEYS[2], ARGV[2]) end
        return {count, slot}"""

    def __init__(self, name: str, cluster: Cluster, size: int) -> None:
        super().__init__(f"Redis ledger of {name} values", 0.08)
        self.cluster, self.size, self.key = cluster, size, f"app:ledger:{name}"

    def value(self, number: int) -> str | None:
        return f"{number:8}" * (self.size // 8) if number > 0 else None

    def connect(self) -> Redis:
        return Redis(self.random.choice(HOSTS), self.cluster.user("app"))

    def write(self, connection: Redis, number: int) -> None:
        self.check_replaced(number, *connection.ask("EVAL", self.WRITE, 2, self.key, f"{self.key}:{number % SLOTS}", number, self.value(number)))

    def audit(self, host: str, since: float, until: float | None) -> None:
        count, *slots = Redis(host, self.cluster.user("app")).ask("MGET", self.key, *(f"{self.key}:{at}" for at in range(SLOTS)))
        self.check_count(int(count or 0), since, until)
        self.check_slots(int(count or 0), slots)


class EtcdLedger(Ring[Etcd]):
    FOLDER = "/app/ledger"
    COUNT = f"{FOLDER}/count"

    def __init__(self) -> None:
        super().__init__("etcd ledger", 0.1)
        self.revision = 0

    def connect(self) -> Etcd:
        return Etcd(self.random.choice(HOSTS), "app")

    def write(self, connection: Etcd, number: int) -> None:
        keys = [self.COUNT, f"{self.FOLDER}/{number % SLOTS}"]
        gets = [{"request_range": {"key": b64(key)}} for key in keys]
        puts = [{"request_put": {"key": b64(key), "value": b64(number)}} for key in keys]
        is_next = {"key": b64(self.COUNT), "target": "VERSION", "version": number - 1}
        answer = connection.call("kv/txn", compare=[is_next], success=gets + puts, failure=gets)
        count, slot = (pairs_of(it["response_range"]).get(key) for key, it in zip(keys, answer["responses"]))
        self.check_replaced(number, int(count or 0), slot)
        before, self.revision = self.revision, int(answer["header"]["revision"])
        check(self.revision > before, f"the revision went from {before} to {self.revision}")

    def audit(self, host: str, since: float, until: float | None) -> None:
        found = Etcd(host, "app").below(self.FOLDER)
        count = int(found.get(self.COUNT, 0))
        self.check_count(count, since, until)
        self.check_slots(count, [found.get(f"{self.FOLDER}/{at}") for at in range(SLOTS)])
