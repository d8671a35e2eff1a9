#!/usr/bin/env -S python3 -B
"""Runs all features of a cluster together, under faults.

Three encrypted members with users and an archive serve BullMQ, kube-apiserver, and clients that record their histories.
Each fault occurs at least once, even if that takes longer than --seconds.

Needs kube-apiserver, node with bullmq and ioredis in NODE_PATH, libfaketime, openssl, ip, unshare, and 3 GB of memory.
"""

import argparse
import os
import random
import shutil
import subprocess
import sys
import traceback
from pathlib import Path

from archive import faketime
from checks import Failure, say
from linearizable import check_canaries
from machine import isolate, run
from scenario import Scenario


def absolute(text: str) -> Path:
    return Path(text).resolve()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=absolute)
    parser.add_argument("directory", type=absolute, help="gets the new folder together-cluster, with logs and histories")
    parser.add_argument("--seconds", type=int, required=True, help="300 for the short form, 3600 before a release")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="gives the order of the faults")
    parser.add_argument("--earlier", type=absolute, metavar="OLD_BINARY", help="begin with this release, and upgrade under load")
    arguments = parser.parse_args()
    scratch = arguments.directory / "together-cluster"
    missing = [tool for tool in ("kube-apiserver", "node", "openssl", "ip", "unshare") if not shutil.which(tool)]
    if missing or not faketime():
        parser.error(f"install {', '.join(missing) or 'libfaketime'}")
    if scratch.exists():
        parser.error(f"remove {scratch}, or give another directory")
    isolate(arguments.seconds + 1800)
    scratch.mkdir(parents=True)
    os.chdir(scratch)
    say(f"seed {arguments.seed}")
    try:
        run("node", "-e", "['bullmq', 'ioredis'].forEach((name) => require.resolve(name))")
        check_canaries()
        Scenario(arguments.binary, arguments.earlier, arguments.seed).run(arguments.seconds)
    except (Failure, OSError, subprocess.TimeoutExpired) as error:
        traceback.print_tb(error.__traceback__)
        sys.exit(f"FAILED: {error}; logs are in {scratch}")
    say("passed")


if __name__ == "__main__":
    main()
