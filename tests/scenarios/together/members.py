"""The servers, and what an operator asks of their cluster."""

import json
import shutil
from pathlib import Path
from typing import Any

from checks import PATIENCE, check, guards, soon
from harness.processes import Process, kill, run, spawn, stop
from machine import Disk
from wire import ETCD, PEERS, REDIS, SENTINEL, Redis

HOSTS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
TRIAL_HOST = "127.0.0.20"
KEY = ["--key-file=db.key"]


class Server:
    """A member, or a single server if its host is not in HOSTS."""

    def __init__(self, name: str, host: str, binary: Path, options: list[str]) -> None:
        self.name, self.host, self.binary, self.options = name, host, binary, options
        self.address, self.peer = f"{host}:{REDIS}", f"{host}:{PEERS}"
        self.disk = Disk(Path(name))
        self.directory = self.disk.path / "db"
        self.process: Process
        self.must_run = False
        guards.append(lambda: check(not self.must_run or self.is_running(), f"{name} has ended by itself"))

    def start(self, *variables: str) -> None:
        # The cache and the log are small, so that they are full before the second half.
        options = f"""--listen={self.address} --secret-file=default.secret --value-cache=16M --log-format=json --etcd-progress-interval=5s
            --etcd={self.host}:{ETCD} --etcd-cert-file=server.pem --etcd-key-file=server.key --etcd-trusted-ca-file=ca.pem"""
        if self.host in HOSTS:
            # With --cluster-listen, a member also connects from its own address, which partitions rely on.
            options += f""" --cluster={','.join(f'{host}:{PEERS}' for host in HOSTS)} --advertise={self.peer} --cluster-listen={self.peer}
                --cluster-secret-file=cluster.secret --cluster-log-size=256M --sentinel={self.host}:{SENTINEL}"""
        self.process = spawn(self.name, "env", *variables, self.binary, "serve", self.directory, *options.split(), *self.options)
        self.must_run = True

    def is_running(self) -> bool:
        return self.process.poll() is None

    def kill(self) -> None:
        self.must_run = False
        kill(self.process, PATIENCE)

    def stop(self) -> None:
        self.must_run = False
        check(stop(self.process, PATIENCE) == 0, f"{self.name} ended with {self.process.returncode} after SIGTERM")

    def wipe(self) -> None:
        shutil.rmtree(self.directory)


class Cluster:
    def __init__(self, binary: Path, first_binary: Path, options: list[str]) -> None:
        self.binary, self.has_users = binary, False
        self.members = [Server(f"member-{at}", host, first_binary, options) for at, host in enumerate(HOSTS, 1)]

    def user(self, name: str) -> str:
        return name if self.has_users else "default"

    def verb(self, *arguments: object) -> Any:
        user = self.user("admin")
        return json.loads(run("env", f"SLOTCASK_USER={user}", f"SLOTCASK_SECRET_FILE={user}.secret", self.binary, "--json", *arguments))

    def admin(self, member: Server) -> Redis:
        return Redis(member.host, self.user("admin"))

    def status(self, member: Server) -> Any:
        """The output of `slotcask cluster status`, without the cost of a process."""
        return json.loads(self.admin(member).ask("SLOTCASK", "CLUSTER", "STATUS"))

    def others(self, member: Server | None) -> list[Server]:
        return [other for other in self.members if other is not member]

    def leader(self, without: Server | None = None) -> Server:
        """Waits until the members agree on a leader among them."""

        def agreed() -> Server | None:
            named = {self.status(member)["leader"] for member in self.others(without)}
            return next((member for member in self.others(without) if named == {member.peer}), None)

        return soon("a leader", agreed)

    def lead(self, member: Server) -> None:
        soon(f"{member.name} to lead", lambda: self.leader() is member or self.verb("switchover", member.address))

    def await_members(self) -> None:
        """Waits until the three processes are the only members, vote, and have caught up."""
        applied = soon("the leader's status", lambda: self.status(self.leader()))["applied"] or 0

        def is_whole() -> bool:
            views = [self.status(member) for member in self.members]
            wanted = {(view["member"], True, True) for view in views}
            for view in views:
                if {(it["id"], it["votes"], it["reachable"]) for it in view["members"]} != wanted or (view["applied"] or 0) < applied:
                    raise OSError(view)
            return True

        soon("three voters that have caught up", is_whole)

    def compare(self) -> int:
        """Checks the digests, and returns the number of rows. Only a member without a digest causes another attempt."""

        def rows() -> int:
            found = json.loads(self.admin(self.leader()).ask("SLOTCASK", "CLUSTER", "CHECK"))
            digests = [it["digest"] for it in found["members"] if it.get("digest")]
            check(len(set(digests)) <= 1, f"the members differ: {found}")
            if len(digests) != len(self.members):
                raise OSError(found)
            return int(found["members"][0]["rows"])

        return soon("the digests of all members", rows)
