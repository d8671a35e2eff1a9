"""Reads .ci/parts.toml, whose header explains the columns."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

PATH = ".ci/parts.toml"


@dataclass(frozen=True)
class Lane:
    width: int
    nice: int = 0
    exclusive: bool = False


@dataclass(frozen=True)
class Job:
    """A build or a part."""

    name: str
    lane: str
    minutes: float
    run: str
    builds: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    on_request: bool = False


class Table:
    def __init__(self, text: str) -> None:
        """Raises ValueError if a row is wrong."""
        rows = tomllib.loads(text)
        self.prelude: str = rows.get("prelude", "")
        self.groups: dict[str, list[str]] = rows.get("paths", {})
        self.lanes = {name: Lane(**row) for name, row in rows["lanes"].items()}
        self.builds: dict[str, Job] = {}
        for name, row in rows.get("build", {}).items():
            if "builds" in row:
                raise ValueError(f"{PATH}: the build {name} cannot need other builds")
            self.builds[name] = self._job(name, row)
        self.parts = {name: self._job(name, row) for name, row in rows["part"].items()}
        for part in self.parts.values():
            if not part.paths or part.name in self.builds:
                raise ValueError(f"{PATH}: the part {part.name} needs paths, and a name that no build has")

    def _job(self, name: str, row: dict[str, Any]) -> Job:
        try:
            lists = {"builds": tuple(row.get("builds", [])), "paths": self._expand(row.get("paths", []))}
            job = Job(name, **(row | lists))
        except TypeError as error:
            raise ValueError(f"{PATH}: {name} has wrong columns; the header lists them ({error})") from error
        except KeyError as error:
            raise ValueError(f"{PATH}: {name} names the unknown group of paths {error}") from error
        if unknown := ({job.lane} - self.lanes.keys()) | (set(job.builds) - self.builds.keys()):
            raise ValueError(f"{PATH}: {name} names an unknown lane or build: {', '.join(sorted(unknown))}")
        return job

    def _expand(self, paths: Iterable[str]) -> tuple[str, ...]:
        found: list[str] = []
        for path in paths:
            found += self._expand(self.groups[path[1:]]) if path.startswith("@") else [path]
        return tuple(found)

    def with_builds(self, parts: list[Job]) -> list[Job]:
        """Returns the builds that the parts need, each once, and then the parts."""
        needed = {name for part in parts for name in part.builds}
        return [build for build in self.builds.values() if build.name in needed] + parts

    def script(self, job: Job) -> str:
        return f"set -euo pipefail\n{self.prelude}\n{job.run}"

    def scripts(self, part: Job) -> list[str]:
        """Returns the scripts of a part and of its builds."""
        return [self.script(job) for job in self.with_builds([part])]
