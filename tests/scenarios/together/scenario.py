"""The order of the run: set-up and upgrade, two halves of faults, and the verdict."""

import random
import time
from pathlib import Path

import archive
import security
from checks import BEGAN, check, say
from faults import Faults
from load import Load
from members import KEY, Cluster, Server
from runner import Schedule
from usage import Usage

# The earlier release has none of these options. Clients log in often, so hashes have the lowest cost.
FEATURES = [*KEY, *archive.OPTIONS, "--sentinel-auth", "--etcd-require-auth", "--etcd-bcrypt-cost=4"]


class Scenario:
    def __init__(self, binary: Path, earlier: Path | None, seed: int) -> None:
        self.earlier, self.schedule = earlier, Schedule(seed, self.recover)
        self.cluster = Cluster(binary, earlier or binary, [] if earlier else FEATURES)
        self.load, self.archive = Load(self.cluster), archive.Archive(self.cluster)
        self.faults = Faults(self.cluster, self.load, self.archive)
        self.base_at = 0.0

    def upgrade(self) -> None:
        def replace_binary(member: Server) -> None:
            member.binary = self.cluster.binary

        def encrypt(member: Server) -> None:
            member.wipe()
            member.options = FEATURES

        for what, change in [("upgrade", replace_binary), ("add encryption and the archive", encrypt)]:
            say(f"{what}, one member at a time")
            self.faults.restart_in_turn(change)
            self.load.await_progress()
            self.cluster.compare()

    def set_up(self) -> None:
        security.create_files()
        for member in self.cluster.members:
            member.start()
        self.cluster.await_members()
        self.load.start_first()
        self.load.await_progress()
        if self.earlier:
            self.upgrade()
        say("add users")
        security.add_users(self.cluster)
        self.load.start_rest()
        self.recover()

    def recover(self) -> None:
        self.cluster.await_members()
        self.load.await_progress()
        self.cluster.compare()
        self.load.audit(random.choice(self.cluster.members))
        for member in self.cluster.members:
            security.check_protection(self.cluster, member)
        self.archive.await_time(time.time() - 2)
        # The archiver's own bases are at least ten minutes apart, which leaves retention too little to do.
        if time.monotonic() > self.base_at:
            self.archive.take_base()
            self.base_at = time.monotonic() + archive.KEEP
        # The leader does the most work, so it has the most to leak.
        if self.faults.spared:
            self.cluster.lead(self.faults.spared)

    def run(self, seconds: float) -> None:
        faults = self.faults
        self.set_up()
        self.schedule.inflict(faults.of_all_members, len(faults.of_all_members), 0, "first")
        self.schedule.inflict(faults.of_all_members + faults.sparing, 0, BEGAN + 0.4 * seconds, "mixed")
        faults.spared = self.cluster.leader()
        say(f"from now on, {faults.spared.name} keeps its process and its disk")
        # Fills its logs and caches, even if it is new.
        self.load.burst(192)
        self.schedule.inflict(faults.sparing, 0, BEGAN + 0.5 * seconds, "warm")
        say("the second half begins")
        usage = Usage(faults.spared, [member.disk for member in self.cluster.members])
        usage.start()
        self.schedule.inflict(faults.sparing, len(faults.sparing), time.monotonic() + 0.5 * seconds, "measured")
        growing = usage.finish()
        self.finish()
        check(not growing, f"these figures grow: {growing}")

    def finish(self) -> None:
        self.schedule.report()
        self.load.finish()
        say(f"the digests agree after each fault, at last for {self.cluster.compare()} rows")
        self.archive.check_retention()
        for member in self.cluster.members:
            member.stop()
            check("panicked" not in Path(f"{member.name}.log").read_text(), f"{member.name} has panicked")
            security.check_unreadable(member.directory)
        security.check_unreadable(self.archive.path)
        self.archive.verify()
        self.faults.check_restore(None)
