"""All clients together: their start, progress, pauses and verdict."""

import math
import time
from pathlib import Path
from typing import Any

import jobs
import kube
from checks import check, say, soon
from client import Client
from ledgers import EtcdLedger, Ledger, RedisLedger
from linearizable import Operation, violation, with_stale_read
from machine import MIB
from members import HOSTS, Cluster, Server
from registers import EtcdRegister, RedisRegister, Register


class Load:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.clients: list[Client[Any]] = []
        self.histories: dict[str, list[Operation]] = {}
        self.jobs = jobs.Jobs()
        # About 1 MiB a second, so that logs are purged and files are merged all the time.
        self.bulk = RedisLedger("long", cluster, MIB // 8)

    def add(self, *clients: Client[Any]) -> None:
        for client in clients:
            self.clients.append(client)
            client.start()

    def add_register(self, name: str, kind: type[RedisRegister | EtcdRegister]) -> None:
        history = self.histories.setdefault(name, [])
        self.add(*(kind(name, self.cluster, host, writes, history) for host in HOSTS for writes in (True, False)))

    def start_first(self) -> None:
        """Starts the clients that the earlier release can serve. It lacks the JSON gateway and the types of BullMQ."""
        kube.start_api_server()
        objects = kube.Objects()
        self.add(objects, kube.Watcher(objects), RedisLedger("short", self.cluster, 8))
        self.add_register("Redis", RedisRegister)

    def start_rest(self) -> None:
        self.add(self.jobs, self.bulk, EtcdLedger())
        self.add_register("etcd", EtcdRegister)

    def await_steps(self, clients: list[Client[Any]]) -> None:
        # The first step may have begun earlier.
        for client, before in [(client, client.steps) for client in clients]:
            soon(f"progress of: {client.name}", lambda: client.steps >= before + 2)

    def await_progress(self) -> None:
        sizes = {file: file.stat().st_size for file in jobs.FILES if self.jobs in self.clients}
        self.await_steps(self.clients)
        for file, size in sizes.items():
            soon(f"progress of {file.stem}", lambda: file.stat().st_size > size)

    def await_service(self, members: list[Server]) -> None:
        """Waits until these members have served reads and writes on both ports."""
        self.await_steps([it for it in self.clients if isinstance(it, Register) and it.host in [member.host for member in members]])
        since = time.monotonic()
        for name, history in self.histories.items():
            soon(f"a write of {name}", lambda: any(it.wrote and since < it.began < it.ended < math.inf for it in history[-100:]))

    def burst(self, mib: int) -> None:
        """Writes long values without pauses."""
        pause, self.bulk.pause = self.bulk.pause, 0
        start = self.bulk.steps
        for done in range(1, mib + 1):
            soon("another MiB of writes", lambda: (self.bulk.steps - start) * self.bulk.size >= done * MIB)
        self.bulk.pause = pause

    def pause(self) -> None:
        """The workers and kube-apiserver go on."""
        for client in self.clients:
            client.is_paused = True
        for client in self.clients:
            soon(f"the last step of: {client.name}", lambda: not client.stepping.locked())

    def resume(self) -> None:
        for client in self.clients:
            client.is_paused = False

    def audit(self, server: Server, at: float | None = None) -> None:
        """Checks a live server, or one that was restored to the time `at`."""

        def audited(ledger: Ledger[Any]) -> bool:
            ledger.audit(server.host, at or time.time(), at)
            return True

        for ledger in [it for it in self.clients if isinstance(it, Ledger)]:
            soon(f"{server.name} to show: {ledger.name}", lambda: audited(ledger))

    def finish(self) -> None:
        self.pause()
        self.jobs.drain()
        for member in self.cluster.members:
            self.audit(member)
        for it in self.clients:
            if isinstance(it, Ledger):
                say(f"{it.name}: {len(it.answered)} acknowledged, {len(it.repeated)} after an error, none lost")
        say(f"all jobs have run; {len(jobs.runs()) - len(dict(jobs.runs()))} runs were repeats")
        for name, history in self.histories.items():
            Path(f"{name}.history").write_text("".join(f"{it}\n" for it in history))
            wrong = violation(history)
            check(wrong is None, f"{name}.history is not linearizable at {wrong}")
            check(violation(with_stale_read(history)), "the checker accepts a stale read")
            say(f"{name} register: {len(history)} operations, {sum(it.ended == math.inf for it in history)} of unknown outcome, linearizable")
