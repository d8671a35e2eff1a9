"""The faults. Each begins with a whole cluster, and ends with the repair that the manual gives."""

import random
import shutil
import signal
import time
from collections.abc import Callable

from archive import Archive
from checks import check, hold, say, soon
from load import Load
from machine import MIB, cut
from members import KEY, TRIAL_HOST, Cluster, Server
from runner import Fault
from security import check_protection


class Faults:
    def __init__(self, cluster: Cluster, load: Load, archive: Archive) -> None:
        self.cluster, self.load, self.archive = cluster, load, archive
        self.trial = Server("trial", TRIAL_HOST, cluster.binary, KEY)
        # The member whose process and disk must last, so that its leaks add up.
        self.spared: Server | None = None
        self.of_all_members: list[Fault] = [self.kill_all, self.fill_all_disks, self.restore_the_site]
        self.sparing: list[Fault] = [
            self.kill_the_leader, self.kill_a_follower, self.cut_off_the_leader, self.cut_off_a_follower, self.cut_one_link,
            self.slow_down_a_member, self.fill_a_disk, self.lose_a_disk, self.restart_in_turn, self.restore_a_moment,
        ]

    def victim(self) -> Server:
        return random.choice(self.cluster.others(self.spared))

    def leading_victim(self) -> Server:
        self.cluster.lead(victim := self.victim())
        self.load.await_service(self.cluster.members)
        return victim

    def go_on_without(self, member: Server) -> None:
        self.cluster.leader(without=member)
        self.load.await_service(self.cluster.others(member))
        hold(random.uniform(0, 3))

    def await_unreachable(self, member: Server, seen_by: Server) -> None:
        soon("the partition to show", lambda: any(it["address"] == member.peer and not it["reachable"] for it in self.cluster.status(seen_by)["members"]))

    def kill(self, member: Server) -> None:
        member.kill()
        self.go_on_without(member)
        member.start()

    def kill_the_leader(self) -> None:
        self.kill(self.leading_victim())

    def kill_a_follower(self) -> None:
        leader = self.cluster.leader()
        self.kill(random.choice([it for it in self.cluster.others(self.spared) if it is not leader]))

    def kill_all(self) -> None:
        for member in self.cluster.members:
            member.process.kill()
        for member in self.cluster.members:
            member.kill()
            member.start()

    def cut_off(self, member: Server) -> None:
        others = self.cluster.others(member)
        with cut(member.host, [other.host for other in others]):
            self.await_unreachable(member, others[0])
            self.go_on_without(member)
            hold(3)

    def cut_off_the_leader(self) -> None:
        self.cut_off(self.cluster.leader())

    def cut_off_a_follower(self) -> None:
        self.cut_off(random.choice(self.cluster.others(self.cluster.leader())))

    def cut_one_link(self) -> None:
        leader = self.cluster.leader()
        follower, between = random.sample(self.cluster.others(leader), 2)
        with cut(leader.host, [follower.host]):
            self.await_unreachable(follower, leader)
            hold(3)
            self.load.await_service([between])

    def slow_down_a_member(self) -> None:
        """The leader runs a tenth of the time, halts until it is replaced, and is then a slow follower."""
        member = self.cluster.leader()
        for turn in range(13):
            member.process.send_signal(signal.SIGSTOP)
            if turn == 6:
                self.go_on_without(member)
            hold(0.45)
            member.process.send_signal(signal.SIGCONT)
            hold(0.05)

    def fill_a_disk(self) -> None:
        """The leader must hand over. As a follower with a full disk, it may stop."""
        member = self.leading_victim()
        member.must_run = False
        # The writes exceed a segment of the log. The member frees space of its own, which the next turn takes.
        for _ in range(20):
            if member.is_running():
                member.disk.fill(0)
                self.load.burst(2)
        self.go_on_without(member)
        member.disk.free()
        applied = soon("the status", lambda: self.cluster.status(self.cluster.others(member)[0]))["applied"]
        soon(f"{member.name} to end or go on", lambda: not member.is_running() or self.cluster.status(member)["applied"] > applied + 100)
        if not member.is_running():
            check(member.process.returncode > 0, f"{member.name} ended with {member.process.returncode}, and not with an error")
            say(f"{member.name} has stopped on its full disk")
            member.start()
        member.must_run = True

    def fill_all_disks(self) -> None:
        """Below the reserve, the cluster refuses writes and answers reads."""

        def refuses() -> bool:
            for member in self.cluster.members:
                member.disk.fill(64 * MIB)
            redis = self.cluster.admin(self.cluster.leader())
            try:
                redis.ask("SET", "tick", 1)
            except OSError as error:
                if "disk" in str(error):
                    return True
                raise
            return False

        soon("a refused write", refuses)
        self.load.audit(self.victim())
        for member in self.cluster.members:
            member.disk.free()

    def lose_a_disk(self) -> None:
        member = self.victim()
        member.kill()
        member.wipe()
        self.go_on_without(member)
        member.start()

    def restart_in_turn(self, change: Callable[[Server], None] = lambda _: None) -> None:
        for member in self.cluster.others(self.spared):
            member.stop()
            change(member)
            member.start()
            self.cluster.await_members()
            self.load.await_service(self.cluster.members)

    def check_restore(self, at: float | None) -> None:
        self.archive.restore(self.trial, at)
        self.trial.start()
        self.load.audit(self.trial, at)
        check_protection(self.cluster, self.trial)
        self.trial.stop()
        self.cluster.verb("check", self.trial.directory, *KEY)
        self.trial.wipe()

    def restore_a_moment(self) -> None:
        """A single server gets the state of a moment under load, often during the previous fault."""
        now = time.time()
        self.archive.await_time(now)
        self.check_restore(round(random.uniform(max(now - 20, self.archive.spans()[-1][0]), now), 3))

    def restore_the_site(self) -> None:
        """All disks are lost. That loses the writes since the last upload by design, so the clients pause before it."""
        self.load.pause()
        self.archive.await_time(time.time())
        for member in self.cluster.members:
            member.kill()
            member.wipe()
        self.archive.restore(founder := self.victim())
        for member in self.cluster.members:
            member.start()
        self.cluster.await_members()
        self.load.audit(founder)
        self.load.resume()
        self.archive.take_over()
        shutil.rmtree(founder.directory / "before-cluster")
