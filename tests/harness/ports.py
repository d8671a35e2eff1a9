"""Reserves TCP ports of 127.0.0.1, which stay free until their server starts, and across its restarts.

A UDP socket with the same number is the lock, as in tests/support/src/addresses.rs.
For bash and Tcl, `ports.py PID COUNT` prints ports that are reserved until the process PID ends.
"""

import errno
import os
import random
import select
import socket
import sys

# Above the ports of the Rust tests, and below those that Linux gives to other sockets.
PORTS = range(27_000, 32_000)


def reserve_port() -> int:
    """The reservation ends with this process."""
    # In random order, so that a late client of an earlier run is unlikely to reach the new server.
    for port in random.SystemRandom().sample(PORTS, 200):
        with socket.socket(type=socket.SOCK_DGRAM) as lock, socket.socket() as probe:
            try:
                lock.bind(("127.0.0.1", port))
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                continue
            lock.detach()
            return port
    raise RuntimeError(f"found no free port from {PORTS[0]} to {PORTS[-1]}")


def reserve_for(pid: int, count: int) -> None:
    owner = os.pidfd_open(pid)
    print(*sorted(reserve_port() for _ in range(count)), flush=True)
    if os.fork() == 0:
        # The caller waits for the end of the output.
        os.closerange(0, 3)
        select.select([owner], [], [])


if __name__ == "__main__":
    reserve_for(int(sys.argv[1]), int(sys.argv[2]))
