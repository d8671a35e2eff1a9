"""The cluster's archive: restores, the take-over, and retention."""

import re
import time
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from checks import check, say, soon
from machine import MIB, files_in
from members import KEY, Cluster, Server

KEEP = 60
OPTIONS = ["--archive=archive", f"--archive-keep={KEEP}s"]


def seconds_of(text: str) -> float:
    return datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def faketime() -> Path | None:
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


class Archive:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.path = cluster, Path("archive")

    def status(self) -> Any:
        return self.cluster.verb("status", self.cluster.leader().address)["archive"] or {}

    def size(self) -> int:
        return sum(file.st_size for file in files_in(self.path))

    def spans(self) -> list[tuple[float, float]]:
        return [(seconds_of(it["from"]), seconds_of(it["to"])) for it in self.cluster.verb("archive", "list", self.path, *KEY)["spans"]]

    def await_time(self, wanted: float) -> None:
        def has_reached() -> bool:
            # An idle cluster uploads only once a minute.
            self.cluster.admin(self.cluster.leader()).ask("SET", "tick", 1)
            status = self.status()
            if not status.get("restorable") or seconds_of(status["restorable"]) < wanted:
                raise OSError(status)
            return True

        soon("the archive to catch up", has_reached)

    def restore(self, server: Server, at: float | None = None) -> None:
        moment = ["--at", datetime.fromtimestamp(at, timezone.utc).isoformat(timespec="milliseconds")] if at else []
        self.cluster.verb("restore", self.path, server.directory, *moment, *KEY)

    def take_over(self) -> None:
        refusal = soon("the archive to refuse the new cluster", lambda: re.search(r"take-over \S+ (\w+)", self.status().get("error") or ""))
        self.cluster.verb("archive", "take-over", self.path, refusal[1], *KEY)

    def take_base(self) -> None:
        soon("a new base", lambda: self.cluster.verb("backup", self.cluster.leader().address, self.path))

    def check_retention(self) -> None:
        """Retention retires objects at once, but deletes them a day later. So the members restart until their clocks are 25 hours ahead."""
        cluster, lines = self.cluster, self.cluster.verb("archive", "list", self.path, *KEY)["lines"]
        bases = sorted(seconds_of(base["time"]) for line in lines for base in line["bases"])
        now = time.time()
        needed = max((base for base in bases[:-1] if base <= now - KEEP), default=bases[0])
        # A process runs a pass when it first leads, and then each hour.
        fresh = cluster.others(cluster.leader())[0]
        fresh.stop()
        fresh.start()
        cluster.await_members()
        cluster.lead(fresh)
        soon("retention to retire the old objects", lambda: self.spans()[0][0] >= needed)
        oldest = self.spans()[0][0]
        check(oldest <= time.time() - KEEP, "retention has retired times that it must keep")
        # The parts of a base are a little older than its time.
        files = [file for folder in ("base", "log") for file in (self.path / folder).rglob("*") if file.is_file()]
        old = [file for file in files if file.stat().st_mtime < oldest - 30]
        check(old, "the run was too short for retention")
        before = self.size()
        # A single pause counts for at most a quarter of the day, because it may be the step of a wrong clock.
        for minutes in (25 * 15 * quarter for quarter in range(1, 5)):
            for member in cluster.members:
                member.stop()
            for member in cluster.members:
                member.start(f"LD_PRELOAD={faketime()}", f"FAKETIME=+{minutes}m", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1")
            cluster.await_members()
            self.await_time(now + minutes * 60)
        soon("retention to delete the retired objects", lambda: not any(file.exists() for file in old))
        say(f"archive: {before / MIB:.1f} MiB; a day later, retention leaves {self.size() / MIB:.1f} MiB for the last {now - oldest:.0f} s")

    def verify(self) -> None:
        say(f"archive: {self.cluster.verb('archive', 'verify', self.path, *KEY)['objects']} objects are intact")
