#!/usr/bin/env -S python3 -B
"""Records all files of bench/results with one build, and writes the pages. Needs an idle Linux machine.

It installs the peers, builds the programs, and then measures for about 42 minutes on two cores. Finished runs wait in
target/record, so a second call continues the first, as long as the programs and the processor are the same. Only a
complete recording replaces bench/results. Stores go to TMPDIR, which needs 12 GB on the disk to measure.
"""

import argparse
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from dataclasses import dataclass
from pathlib import Path

import tables
from figures import Run
from sections import COMMANDS, LARGE_COMMANDS

BENCH = Path(__file__).resolve().parent
ROOT = BENCH.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CRATES = ["armdb", "candystore", "fjall", "heed", "redb", "surrealkv", "raft-engine", "raft-log"]
# Prints the directory of the tools.
INSTALL = """
source .ci/common
{
    install_debian libclang-dev
    [ -n "${ROCKSDB_LIB_DIR:-}" ] || install_conda "$SLOTCASK_TOOLS/rocksdb" 'rocksdb=11.8.1=*_default'
    install_conda "$SLOTCASK_TOOLS/redis-8" redis-server=8.8
    install_conda "$SLOTCASK_TOOLS/valkey" valkey-server=9.1
    [ -x "$SLOTCASK_TOOLS/etcd-trixie/usr/bin/etcd" ] || unpack_debian "$SLOTCASK_TOOLS/etcd-trixie" trixie etcd-server
} >&2
echo "$SLOTCASK_TOOLS"
"""
# These arguments replace the sizes of a step in a tiny recording.
TINY = {
    "compare": "--tiny --rounds 1",
    "served.py": "--rounds 1 --seconds 0.05 --keys 1000 --requests 500 --large 2500",
    "etcd.py": "--rounds 1 --time 200ms --sets 1000",
}


@dataclass
class Step:
    """One run, which writes one file."""

    name: str
    # An estimate for two cores of an AMD EPYC.
    seconds: int
    selection: str
    sizes: str

    def command(self, is_tiny: bool) -> str:
        return f"{self.selection} {TINY[self.selection.split()[0]] if is_tiny else self.sizes}".strip()


def groups(name: str, seconds: int, only: str, sizes: str, peers: str = "", rounds: int = 3) -> Step:
    """A step of `compare`. To save time, `peers` leaves out those that are several times slower than the best."""
    engines = f" --engines slotcask,{peers}" if peers else ""
    return Step(name, seconds, f"compare --only {only}{engines}", f"--rounds {rounds} {sizes}")


TESTS = ",".join(dict.fromkeys(COMMANDS + LARGE_COMMANDS))
STEPS = [
    Step("headline", 990, "compare --headline", "--rounds 5"),
    groups("fixed", 75, "data,tickets", "--keys 1000000 --slice 500", "armdb-const,armdb-fixed"),
    groups("stalls", 45, "stalls", "--keys 1000000 --slice 500"),
    groups("open", 60, "open", "--keys 1000000", "armdb-fixed,redb"),
    groups("memory", 40, "memory", "", rounds=1),
    groups("cask", 75, "cask-data", "--keys 500000 --slice 400", "armdb-varmap,candystore"),
    groups("cask-disk", 45, "cask-disk", "--keys 500000 --slice 400"),
    groups("cask-merge", 55, "cask-merge", "--keys 1000000 --slice 300"),
    groups("cask-memory", 110, "cask-memory", "", "armdb-varmap", rounds=1),
    groups("cask-open", 40, "cask-open", "--cask-keys 2000000", "armdb-varmap,redb"),
    groups("ordered", 65, "ordered-scan,ordered-data", "--keys 500000 --slice 400", "armdb-fixedtree,redb"),
    groups("ordered-memory", 20, "ordered-memory", "--keys 1000000", rounds=1),
    groups("ordered-cold", 50, "ordered-cold", "--keys 400000"),
    groups("large", 275, "large", "--large-rows 10000000 --large-memory 640 --large-gets 50000 --slice 500", rounds=1),
    groups("mixed", 55, "ycsb,beside-load", "--keys 500000 --slice 400", "armdb-varmap,candystore,lmdb,redb"),
    groups("overhead", 10, "overhead", ""),
    groups("app", 45, "app", "--slice 600"),
    groups("replicate", 50, "replicate", "--keys 500000 --slice 400"),
    groups("raft", 45, "raft", "--slice 500"),
    groups("encryption", 30, "encryption", ""),
    groups("archive", 50, "archive", "--keys 1000000 --slice 500"),
    Step("served", 75, "served.py --rows durable", "--rounds 3 --seconds 0.5"),
    Step(
        "commands", 80, f"served.py --rows default,large --tests {TESTS}", "--rounds 3 --requests 20000 --large 200000"
    ),
    Step("etcd", 140, "etcd.py", "--rounds 3 --time 1s --sets 50000"),
]


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True, timeout=3600).stdout.strip()


def version(program: Path) -> str:
    return re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0]


class Recording:
    """The programs of one build, their peers, and the directory of their finished runs."""

    def __init__(self, is_tiny: bool, programs: Path | None) -> None:
        self.is_tiny = is_tiny
        tools = Path(output("bash", "-c", INSTALL))
        self.redis, self.valkey = tools / "redis-8/bin/redis-server", tools / "valkey/bin/valkey-server"
        self.etcd = tools / "etcd-trixie/usr/bin/etcd"
        self.rocksdb = Path(os.environ.get("ROCKSDB_LIB_DIR") or tools / "rocksdb/lib")
        # Without the library, cargo would compile RocksDB.
        self.library = (self.rocksdb / "librocksdb.so").resolve(strict=True)
        self.compare = programs / "compare" if programs else self.build("compare")
        self.server = programs / "slotcask" if programs else self.build("slotcask")
        facts = self.facts()
        parts = self.compare.read_bytes(), self.server.read_bytes(), facts["machine"]["processor"].encode()
        facts["recording"] = ("tiny-" if is_tiny else "") + hashlib.sha256(b"".join(parts)).hexdigest()[:12]
        self.directory = TARGET / "record" / facts["recording"]
        # Later commits that leave the programs as they are do not change the facts.
        if not (first := self.directory / "facts").exists():
            if facts["build"]["commit"].endswith("-dirty") and not is_tiny:
                sys.exit("commit your changes first: the files name the commit that they measure")
            self.directory.mkdir(parents=True, exist_ok=True)
            first.write_text(json.dumps(facts))
        self.stamp: Run = json.loads(first.read_text())

    def build(self, program: str) -> Path:
        profile = "dev" if self.is_tiny else "plain" if program == "compare" else "release"
        package = "slotcask-bench --features peers,rocksdb,raft-peers" if program == "compare" else "slotcask-node"
        command = f"cargo build --locked --profile {profile} --bin {program} -p {package}".split()
        environment = os.environ | {"ROCKSDB_LIB_DIR": str(self.rocksdb)}
        subprocess.run(command, cwd=ROOT, env=environment, check=True, timeout=7200)
        return TARGET / ("debug" if self.is_tiny else profile) / program

    def facts(self) -> Run:
        """Commit, compiler and machine as `compare` sees them, and the versions of the peers."""
        run = self.execute("compare --tiny --only app-async --rounds 1", 600)
        locked = {it["name"]: it["version"] for it in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]}
        peers = {name.replace("heed", "LMDB by heed"): locked[name] for name in CRATES}
        peers["RocksDB"] = self.library.name.removeprefix("librocksdb.so.")
        peers |= {"Redis": version(self.redis), "Valkey": version(self.valkey), "etcd": version(self.etcd)}
        return {"build": run["build"], "machine": run["machine"], "peers": peers}

    def execute(self, command: str, timeout: float) -> Run:
        program, *arguments = command.split()
        environment = dict(os.environ)
        start: list[str | Path] = [self.compare]
        if program == "compare":
            environment["LD_LIBRARY_PATH"] = str(self.rocksdb)
            # slotcask asks for huge pages itself. Under a memory limit, they would cost the peers memory.
            if "large" not in arguments:
                environment["GLIBC_TUNABLES"] = "glibc.malloc.hugetlb=1"
        elif program == "served.py":
            valkey = ["--valkey", str(self.valkey)] if "durable" in arguments else []
            start = [BENCH / program, self.server, "--redis", self.redis, *valkey]
        else:
            client = self.redis.with_name("redis-benchmark")
            start = [BENCH / program, self.server, "--etcd", self.etcd, "--redis-benchmark", client]
        with tempfile.TemporaryDirectory() as scratch:
            stores, result = Path(scratch, "stores"), Path(scratch, "run.json")
            stores.mkdir()
            with subprocess.Popen([*start, *arguments, "--dir", stores, "--json", result], env=environment) as process:
                try:
                    if process.wait(timeout) != 0:
                        raise subprocess.CalledProcessError(process.returncode, command)
                finally:
                    # Unlike SIGKILL, this lets a script end its servers.
                    process.terminate()
            run: Run = json.loads(result.read_text())
        return run

    def file(self, step: Step) -> Path:
        return self.directory / f"{step.name}.json"

    def measure(self, step: Step) -> None:
        command, start = step.command(self.is_tiny), time.monotonic()
        print(f"\n== {step.name}: {command}", flush=True)
        run = self.stamp | self.execute(command, 1800 + 3 * step.seconds)
        program = self.compare if command.startswith("compare") else self.server
        run["build"] = self.stamp["build"] | {"profile": program.parent.name}
        run |= {"command": command, "seconds": round(time.monotonic() - start)}
        (partial := self.directory / "partial").write_text(json.dumps(run, separators=(",", ":")) + "\n")
        partial.replace(self.file(step))
        print(f"== {step.name} took {run['seconds']} s; the estimate is {step.seconds} s", flush=True)

    def publish(self) -> None:
        (self.directory / "RESULTS.md").write_text(tables.page(self.directory))
        if self.is_tiny:
            print(f"The figures mean nothing, and stay in {self.directory}")
            return
        for old in BENCH.glob("results/*.json"):
            old.unlink()
        for step in STEPS:
            shutil.copy(self.file(step), BENCH / "results")
        output(BENCH / "chart.py")
        print("Written: bench/results, bench/RESULTS.md, and the figures of BENCHMARKS.md and the README")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", nargs="*", help="measure these runs, even if they are finished (default: all others)")
    parser.add_argument("--list", action="store_true", help="print the runs with their estimated times, and exit")
    parser.add_argument("--tiny", action="store_true", help="check with a debug build that all runs work")
    parser.add_argument(
        "--programs", type=Path, help="with --tiny: a directory with compare and slotcask, to build none"
    )
    options = parser.parse_args()
    if unknown := set(options.runs) - {step.name for step in STEPS}:
        parser.error(f"there is no run {', '.join(unknown)}; see --list")
    if options.programs and not options.tiny:
        parser.error("--programs needs --tiny, because a recording must know the commit of its programs")
    if options.list:
        for step in STEPS:
            print(f"{step.name:15}{step.seconds:4} s  {step.command(options.tiny)}")
        print(f"{sum(step.seconds for step in STEPS) / 60:.0f} minutes in all")
        return
    # Exiting ends the present run, and removes its stores.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped; call it again to continue"))
    try:
        recording = Recording(options.tiny, options.programs and options.programs.resolve())
    except (OSError, subprocess.SubprocessError) as error:
        sys.exit(f"cannot prepare the programs: {error}")
    failed = []
    for step in STEPS:
        if step.name in options.runs or not (options.runs or recording.file(step).exists()):
            try:
                recording.measure(step)
            except (OSError, subprocess.SubprocessError) as error:
                print(f"== {step.name} FAILED: {error}", flush=True)
                failed.append(step.name)
    if failed:
        sys.exit(f"these runs failed: {' '.join(failed)}")
    if missing := [step.name for step in STEPS if not recording.file(step).exists()]:
        print(f"These runs remain: {' '.join(missing)}")
    else:
        recording.publish()


if __name__ == "__main__":
    main()
