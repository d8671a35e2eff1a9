"""Runs the runner on small tables in temporary repositories, and checks the real table."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

import inputs
from table import PATH, Table

HERE = Path(__file__).resolve().parent
RUNNER = [sys.executable, "-B", str(HERE / "main.py")]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("SLOTCASK_", "GIT_"))}
HEAD = """
prelude = 'echo "$0" >> ran'
[lanes]
one = { width = 1 }
two = { width = 2 }
alone = { width = 1, exclusive = true }
[build.shared]
lane = "one"
minutes = 1
run = "test ! -e broken"
"""
HANG = "[ -e pid ] || { sleep 300 & echo $! > new; mv new pid; wait; }"


def part(name: str, run: str = "true", lane: str = "one", minutes: float = 1) -> str:
    return f"[part.{name}]\nlane='{lane}'\nminutes={minutes}\nbuilds=['shared']\npaths=['{name}.*']\nrun='{run}'\n"


class Runner(unittest.TestCase):
    def table(self, *parts: str) -> None:
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        Path(".ci").mkdir()
        Path(PATH).write_text(HEAD + "".join(parts))
        Path("a.rs").touch()
        commit = "git init -q && git add . && git -c user.name=a -c user.email=a@b commit --no-gpg-sign -qm first"
        subprocess.run(commit, shell=True, env=ENVIRONMENT, check=True, capture_output=True, timeout=60)

    def ran(self, *arguments: str, code: int = 0, **variables: str) -> str:
        """Returns the names of the jobs that one run starts."""
        Path("ran").write_text("")
        environment = ENVIRONMENT | {"TMPDIR": os.getcwd()} | variables
        done = subprocess.run([*RUNNER, *arguments], env=environment, capture_output=True, timeout=300, check=False)
        self.printed = (done.stdout + done.stderr).decode()
        self.assertEqual(done.returncode, code, self.printed)
        return " ".join(Path("ran").read_text().split())

    def wait_for(self, is_true: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 60
        while not is_true():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def wait_for_the_end_of_the_child(self) -> None:
        # A process that has ended has no program, even before its parent collects it.
        self.wait_for(lambda: not Path(f"/proc/{int(Path('pid').read_text())}/exe").exists())

    def test_a_result_holds_until_an_input_changes(self) -> None:
        self.table(part("a"), part("b", "echo 1"))
        self.assertEqual(self.ran("--status", code=1), "")
        self.assertEqual(self.ran(), "shared a b")
        self.assertEqual(self.ran(), "")
        Path("a.rs").write_text("changed")
        self.assertEqual(self.ran(), "shared a")
        Path(PATH).write_text(HEAD + part("a", minutes=2) + part("b", "echo 2"))
        self.assertEqual(self.ran(), "shared b")
        Path("target/long/a.json").write_text("{")
        self.assertEqual(self.ran(), "shared a")
        self.assertEqual(self.ran("--again", "b"), "shared b")
        self.assertEqual(self.ran("a", SLOTCASK_SEED="7"), "shared a")
        self.assertEqual(self.ran(SLOTCASK_SIZE="1"), "shared a b")

    def test_a_change_selects_its_parts(self) -> None:
        self.table(part("a"), part("b"), part("c"), part("d"), part("e") + "on_request=true\n")
        self.assertEqual(self.ran("--since", "HEAD"), "")
        Path("a.rs").unlink()
        Path("b.new").touch()
        Path(PATH).write_text(Path(PATH).read_text().replace(part("c"), part("c", "echo")))
        self.assertEqual(self.ran("--since", "HEAD"), "shared a b c")
        self.assertEqual(self.ran(), "shared d")
        self.assertEqual(self.ran("e"), "shared e")

    def test_a_failure_keeps_its_seed_and_stops_no_other_part(self) -> None:
        self.table(part("a", "echo $SEED >> seeds; false | true; true"), part("b"))
        self.assertEqual(self.ran(code=1), "shared a b")
        self.assertEqual(self.ran("a", "--again", code=1), "shared a")
        first, second = Path("seeds").read_text().split()
        self.assertEqual(first, second)

    def test_another_seed_does_not_clear_a_failure(self) -> None:
        self.table(part("a", "echo seed $SEED; test $SEED != 7"))
        self.ran(code=1, SLOTCASK_SEED="7")
        self.ran(code=1, SLOTCASK_SEED="8")
        self.assertIn("a must first pass with the seed 7", self.printed)
        logs = {log.read_text().partition(";")[0] for log in Path("target/long").glob("a.failed-*")}
        self.assertEqual(logs, {"seed 7\nexit code 1"})

    def test_a_failed_build_fails_its_parts(self) -> None:
        self.table(part("a"))
        Path("broken").touch()
        self.assertEqual(self.ran(code=1), "shared")

    def test_a_change_during_a_part_voids_its_result(self) -> None:
        self.table(part("a", "echo changed > a.rs; : > a.rs"))
        self.ran(code=1)

    def test_a_skip_counts_only_while_it_is_allowed(self) -> None:
        self.table(part("a", "echo SKIPPED xfs: no root"))
        self.ran(SLOTCASK_ALLOW_SKIP="xfs")
        self.assertIn("skipped xfs", self.printed)
        self.ran("--status", code=1)

    def test_lanes_run_side_by_side_or_alone(self) -> None:
        meet = "touch $0-up; until [ -e c-up -a -e d-up ]; do sleep 0.01; done; sleep 0.3; touch done.$0"
        self.table(
            part("a", "test -e done.c -a -e done.d", "alone"),
            part("c", meet, "two"),
            part("d", meet, "two"),
            part("e", "test -e done.c -o -e done.d", "two"),
        )
        self.ran()

    def test_a_part_that_hangs_is_ended_with_its_children(self) -> None:
        self.table(part("a", HANG.replace("sleep", "setsid sleep"), minutes=0.02))
        self.ran(code=1)
        self.assertIn("TIMED OUT", self.printed)
        self.wait_for_the_end_of_the_child()

    def test_an_interrupted_run_ends_its_jobs_and_resumes(self) -> None:
        for stop in (signal.SIGTERM, signal.SIGKILL):
            self.table(part("a"), part("b", HANG))
            environment, quiet = ENVIRONMENT | {"TMPDIR": os.getcwd()}, subprocess.DEVNULL
            with subprocess.Popen(RUNNER, env=environment, stdout=quiet, stderr=quiet) as runner:
                self.wait_for(Path("pid").exists)
                self.assertEqual(self.ran(code=2), "", "a second run is refused")
                runner.send_signal(stop)
            self.wait_for_the_end_of_the_child()
            self.assertEqual(self.ran(), "shared b")

    def test_a_wrong_call_runs_nothing(self) -> None:
        self.table(part("a"))
        self.assertEqual(self.ran("a", "z", code=2), "")
        self.assertEqual(self.ran("a", "--since", "HEAD", code=2), "")
        self.assertEqual(self.ran("--since", "nowhere", code=2), "")
        self.assertEqual(self.ran(code=2, SLOTCASK_SEED="x"), "")
        for wrong in (part("a", lane="three"), part("a") + "path=1", part("a").replace("a.*", "@none"), "["):
            Path(PATH).write_text(HEAD + wrong)
            self.assertEqual(self.ran(code=2), "")


class RealTable(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(contextlib.chdir(HERE.parents[1]))
        self.table = Table(Path(PATH).read_text())

    def test_every_path_matches_a_file(self) -> None:
        paths = {path for part in self.table.parts.values() for path in part.paths}
        self.assertEqual([path for path in paths if not inputs.files((path,))], [])

    def test_the_manual_names_every_part(self) -> None:
        page = Path("docs/internals/TESTING.md").read_text()
        self.assertEqual([name for name in self.table.parts if f"`{name}`" not in page], [])

    def test_the_scripts_pass_shellcheck(self) -> None:
        jobs = [*self.table.builds.values(), *self.table.parts.values()]
        script = "set -e\n" + self.table.prelude + "".join(f"\n{job.run}\n" for job in jobs)
        subprocess.run(["shellcheck", "-x", "--shell=bash", "-"], input=script.encode(), check=True, timeout=300)
