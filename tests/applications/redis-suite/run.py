"""Runs units of Redis's suite, each against a fresh server, and counts the results: run.py SOURCE BINARY [UNIT..]."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from harness import ports
from harness.processes import exit_on_signals, session
from harness.servers import Server

HERE = Path(__file__).resolve().parent
UNITS = """type/string type/incr type/hash type/set type/zset type/list type/list-2 type/list-3 type/stream type/stream-cgroups
    sort geo hyperloglog keyspace scan multi scripting pubsub tracking bitops bitfield expire dump protocol other info-command
    acl acl-v2 auth""".split()

# Each group of these units changes the users, and so gets a server of its own.
OWN_SERVERS = ["acl", "acl-v2", "auth"]

# The suite marks the tests that need these features.
TAGS = {
    "needs:debug": "DEBUG",
    "needs:pfdebug": "DEBUG",
    "needs:repl": "Redis's replication stream",
    "needs:save": "Redis's own files (SAVE, AOF)",
    "needs:config-maxmemory": "Redis's accounting of memory",
}
# A test without such a mark is skipped if it fails for lack of one of these commands.
COMMANDS = {
    "debug|pfdebug|pfselftest": "DEBUG",
    "sync|psync": "Redis's replication stream",
    "bgrewriteaof": "Redis's own files (SAVE, AOF)",
    "fcall|fcall_ro": "FUNCTION, which the server lacks",
    "migrate": "MIGRATE, which the server lacks",
    "doctor": "MEMORY DOCTOR, which the server lacks",
}
# Redis 7.2 has reworded its denials. The suite of 7.0 gets the new texts, so that its tests of permissions still run.
TEXTS_OF_7_2 = {
    r"\*NOPERM\*(key|channel)s\*": r"*NOPERM*a \1*",
    r"This user( has no permissions.*ACL DRYRUN (\S+))": r"User \2\1",
    r"(user \w+ on nopass) (resetchannels &)": r"\1 sanitize-payload \2",
}
UNIT_SECONDS = int(os.environ.get("SLOTCASK_SUITE_UNIT_SECONDS", 1800))
TEST_SECONDS = int(os.environ.get("SLOTCASK_SUITE_TEST_SECONDS", 30))
SHARDS = int(os.environ.get("SLOTCASK_TEST_SHARDS", 1))


def create(binary, store):
    """Returns a new store with several shards, or None if the server creates its own."""
    if SHARDS == 1:
        return None
    subprocess.run([binary, "create", store, "--shards", str(SHARDS)], check=True, stdout=subprocess.DEVNULL)
    return store


def run(unit, server, suite):
    """Returns the suite's output. Closes the connections of a test that hangs, so that it fails and the next one starts."""
    tags = " ".join(f"-{tag}" for tag in TAGS)
    command = ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", str(server.port), "--single", f"unit/{unit}"]
    command += ["--durable", "--ignore-encoding", "--ignore-digest", "--no-latency", "--tags", tags]
    if only := os.environ.get("SLOTCASK_SUITE_ONLY"):
        command += ["--only", f"/{only}"]
    log = server.directory / "suite.log"
    environment = os.environ | {"SUITE_REASONS": str(suite / "reasons.tsv"), "SUITE_PORTS": ports.__file__}
    if unit in OWN_SERVERS:
        environment["SUITE_BINARY"] = str(server.binary)
    start = moved = time.time()
    commands = 0
    with session(server.directory / "suite", *command, cwd=suite, env=environment) as tests:
        while tests.poll() is None and time.time() < start + UNIT_SECONDS:
            if time.time() > max(moved, log.stat().st_mtime) + TEST_SECONDS:
                found = re.search(r"total_commands_processed:(\d+)", server.try_ask("INFO", "stats") or "")
                before, commands, moved = commands, int(found[1]) if found else 0, time.time()
                for kind in ("normal", "pubsub") if 0 <= commands - before < 10 else ():
                    server.try_ask("CLIENT", "KILL", "TYPE", kind)
            time.sleep(0.1)
    return re.sub(r"\x1b\[[0-9;]*m", "", log.read_text(errors="replace"))


def reason_to_ignore(text):
    if found := re.search(r"Reason: (.*)|Tag: (\S+) denied", text):
        return found[1] or TAGS[found[2]]
    return "values of several GiB" if "large memory" in text else "starts servers of its own"


def judge(output, skipped):
    """Returns the number of passed tests and the texts of wrong ones. Counts the others in `skipped`."""
    passed, wrong = 0, []
    parts = re.split(r"^\[(ok|err|ignore|skip|exception|TIMEOUT|\d+/\d+ done)\]: ", output, flags=re.M)
    for status, text in zip(parts[1::2], parts[2::2]):
        missing = "unknown (sub)?command '({0})'|Command '({0})' not found"
        lacking = [reason for names, reason in COMMANDS.items() if re.search(missing.format(names), text, re.I)]
        if status == "ok":
            passed += 1
        elif status == "ignore":
            # The suite reports a group of tests without a name.
            is_group = text.startswith(("Tag: ", "Not supported", "large memory"))
            skipped[reason_to_ignore(text.split("\n")[0]), is_group] += 1
        elif status == "err" and lacking and " in tests/" in text.split("\n")[0]:
            skipped[lacking[0], False] += 1
        elif status in ("err", "exception", "TIMEOUT"):
            wrong.append(text)
    if not any(status.endswith("done") for status in parts[1::2]):
        wrong.append(f"the unit did not reach its end, after:\n{output[-300:]}")
    return passed, wrong


def main(source, binary, *units):
    passed, wrong, skipped = 0, 0, Counter()
    with tempfile.TemporaryDirectory() as scratch:
        suite = Path(scratch) / "suite"
        shutil.copytree(Path(source) / "tests", suite / "tests")
        version = Path(source) / "src/version.h"
        is_7_0 = version.exists() and 'REDIS_VERSION "7.0.' in version.read_text()
        lists = ["reasons.tsv", "reasons-7.0.tsv"] if is_7_0 else ["reasons.tsv"]
        (suite / "reasons.tsv").write_text("".join((HERE / name).read_text() for name in lists))
        for file in suite.glob("tests/unit/acl*.tcl") if is_7_0 else ():
            for old, new in TEXTS_OF_7_2.items():
                file.write_text(re.sub(old, new, file.read_text()))
        with open(suite / "tests/support/util.tcl", "a") as support:
            support.write((HERE / "prelude.tcl").read_text() + (HERE / "servers.tcl").read_text())
        for unit in units or UNITS:
            unit = f"type/{unit}" if f"type/{unit}" in UNITS else unit
            start = time.time()
            with Server(binary, Path(scratch) / "server", store=create(binary, Path(scratch) / "db")) as server:
                good, bad = judge(run(unit, server, suite), skipped)
                if server.process.poll() is not None or "panicked" in server.log():
                    bad.append(f"the server failed:\n{server.log()[-1000:]}")
            shutil.rmtree(server.directory)
            for text in bad:
                print("WRONG:", "\n    ".join(line[:300] for line in text.split("    while executing")[0].strip().split("\n")[:6]))
            print(f"{unit:20} {good:4} passed {len(bad):3} wrong {time.time() - start:5.0f} s", flush=True)
            passed, wrong = passed + good, wrong + len(bad)
    for reason in sorted({reason for reason, _ in skipped}, key=lambda reason: -skipped[reason, False]):
        print(f"{skipped[reason, False]:4} tests and {skipped[reason, True]:2} groups skipped: {reason}")
    print(f"{passed:4} passed, {wrong} wrong")
    return passed == 0 or wrong > 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main(*sys.argv[1:]))
