#!/usr/bin/env -S python3 -B
"""Runs all features of a cluster together, under faults.

Three encrypted members with users and an archive serve BullMQ, kube-apiserver, and clients that record their histories.
Each fault occurs at least once, even if that takes longer than --seconds.

Needs kube-apiserver, node with bullmq and ioredis in NODE_PATH, libfaketime, openssl, ip, unshare, and 3 GB of memory.
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))
from archive import faketime
from checks import check
from harness.processes import run
from linearizable import check_canaries
from runner import command_line, running
from scenario import Scenario


def main() -> None:
    arguments = command_line(__doc__).parse_args()
    with running("cluster", arguments, "kube-apiserver", "node", "openssl"):
        check(faketime(), "install libfaketime")
        run("node", "-e", "['bullmq', 'ioredis'].forEach((name) => require.resolve(name))")
        check_canaries()
        Scenario(arguments.binary, arguments.earlier, arguments.seed).run(arguments.seconds)


if __name__ == "__main__":
    main()
