"""Installs and runs the programs of this folder, each against a fresh server: run.py BINARY [NAME..]."""

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from harness.processes import exit_on_signals, session, side_by_side
from harness.servers import Cluster, Server, wait_for

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
TOOLS = Path(os.environ.get("SLOTCASK_TOOLS") or CACHE / "slotcask").resolve() / "apps"
SECONDS = 600
# Each program's packages have a directory of their own, because they need different releases of the client library.
PROGRAMS = {
    "sidekiq": ("with_sidekiq.rb", ""),
    "celery": ("with_celery.py", "celery[redis]==5.7.*"),
    "redbeat": ("with_redbeat.py", "celery[redis]==5.7.* celery-redbeat==2.4.*"),
    "rq": ("with_rq.py", "rq==3.1.*"),
    "huey": ("with_huey.py", "huey==3.5.* redis"),
    "dramatiq": ("with_dramatiq.py", "dramatiq[redis]==2.2.*"),
    "arq": ("with_arq.py", "arq==0.28.*"),
    "saq": ("with_saq.py", "saq[redis]==0.26.* typing-extensions"),
    "apscheduler": ("with_apscheduler.py", "apscheduler==3.11.* redis"),
    "channels": ("with_channels.py", "channels[daphne]==4.3.* channels-redis==4.3.*"),
    "scrapy": ("with_scrapy.py", "scrapy-redis==0.9.* scrapy==2.19.*"),
    "django-redis": ("with_django_redis.py", "django-redis==7.0.* pip pytest pytest-mock pytest-xdist lz4 msgpack"),
    "redis-py": ("with_redis_py.py", "redis==8.2.* pip pytest pytest-asyncio pytest-timeout opentelemetry-sdk pyjwt xxhash"),
    "bullmq": ("with_bullmq.js", "bullmq@6 ioredis@6"),
    "bull": ("with_bull.js", "bull@4"),
    "sidekiq-failover": ("failover_sidekiq.rb", ""),
    "bullmq-failover": ("failover_bullmq.js", "bullmq@6 ioredis@6"),
}
OPTIONS = {"with_redis_py.py": ["--server-name", "redis", "--backups", "backups"]}
JOBS, KILLS = 10_000, 3


def install(name):
    """Returns the command that runs a program, and its environment."""
    file, packages = PROGRAMS[name]
    place = TOOLS / name.removesuffix("-failover")
    python, installed = place / "bin/python", place / "installed"
    if packages and not (installed.exists() and installed.read_text() == packages):
        shutil.rmtree(place, ignore_errors=True)
        if file.endswith(".py"):
            subprocess.run([sys.executable, "-m", "venv", "--without-pip", place], check=True)
            pip = [sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check"]
            subprocess.run([*pip, "install", "--quiet", "--no-compile", *packages.split()], check=True, timeout=SECONDS)
        else:
            subprocess.run(["npm", "install", "--silent", "--prefix", place, *packages.split()], check=True, timeout=SECONDS)
        installed.write_text(packages)
    interpreter = {"py": python, "js": "node", "rb": "ruby"}[file.rsplit(".")[1]]
    variables = {"PYTHONPATH": HERE, "PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": TOOLS / "compiled"}
    variables["NODE_PATH"] = place / "node_modules"
    return [interpreter, HERE / file], os.environ | variables


def running(command, directory, environment):
    return session(directory / "output", *command, cwd=directory, env=environment)


def run_plainly(binary, command, environment, directory):
    options = [] if binary.endswith("redis-server") else OPTIONS.get(command[1].name, [])
    with Server(binary, directory / "server", *options) as server:
        with running(command, directory, environment | {"PORT": str(server.port)}) as program:
            assert program.wait(SECONDS) == 0, "the program failed"
        assert server.process.poll() is None and "panicked" not in server.log(), f"the server failed:\n{server.log()}"
    return (directory / "summary").read_text() if (directory / "summary").exists() else ""


def run_with_kills(binary, command, environment, directory):
    """Kills the leader while jobs are pushed and run. The clients find each leader through Sentinel."""
    done = directory / "done"
    done.touch()
    runs = lambda: Counter(done.read_text().split())
    with Cluster(binary, directory / "cluster") as cluster:
        environment = environment | {"SENTINELS": ",".join(map(str, cluster.sentinels))}
        with running([*command, "work"], directory, environment) as worker:
            with running([*command, "push", str(JOBS)], directory, environment) as pusher:
                for kill in range(1, KILLS + 1):
                    wait_for(f"the jobs before kill {kill}", lambda: len(runs()) >= kill * JOBS // (KILLS + 2), SECONDS)
                    assert len(runs()) < JOBS, "the jobs ended before the kills"
                    cluster.kill_leader()
                assert pusher.wait(SECONDS) == 0, "the jobs could not be pushed"
            is_idle = lambda: time.time() - done.stat().st_mtime > 30
            wait_for("the last job", lambda: len(runs()) == JOBS or is_idle(), SECONDS)
            assert worker.poll() is None, "the worker has ended"
    summary = f"{JOBS} jobs, {KILLS} killed leaders: {JOBS - len(runs())} lost, {sum(n > 1 for n in runs().values())} ran twice"
    assert len(runs()) == JOBS, summary
    return summary


def run_program(binary: str, name: str) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "output.log"
        output.touch()
        try:
            TOOLS.mkdir(parents=True, exist_ok=True)
            with open(TOOLS / f"{name.removesuffix('-failover')}.lock", "w") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                command, environment = install(name)
            start, run = time.monotonic(), run_with_kills if name.endswith("-failover") else run_plainly
            summary = run(binary, command, environment, Path(scratch))
            print(f"{name:17} ok {time.monotonic() - start:4.0f} s  {summary}", flush=True)
        except (AssertionError, OSError, RuntimeError, subprocess.SubprocessError) as error:
            last_lines = output.read_text(errors="replace").splitlines()[-40:]
            sys.exit("\n    ".join([f"{name:17} FAILED: {error}", *last_lines]))


def main(binary, *names):
    if unknown := set(names) - set(PROGRAMS):
        sys.exit(f"there is no application {', '.join(unknown)}; choose from {', '.join(PROGRAMS)}")
    names = [name for name in names or PROGRAMS if not (name.endswith("-failover") and binary.endswith("redis-server"))]
    # Most programs wait for their timers. A failover keeps the processors busy, so it runs alone.
    failed = side_by_side((partial(run_program, binary, name) for name in names if not name.endswith("-failover")), 3)
    failed += side_by_side((partial(run_program, binary, name) for name in names if name.endswith("-failover")), 1)
    print(f"{len(names) - failed} passed, {failed} failed")
    return failed > 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main(*sys.argv[1:]))
