"""Starts servers on free ports of the loopback interface, for the Python scripts of this folder and of bench/."""

import os
import socket
import subprocess
import time
from pathlib import Path

PATIENCE = 120


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def wait_for(what, look, seconds=PATIENCE):
    """Polls until `look` returns a true value, and returns it."""
    end = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > end:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.05)
    return found


def ask(port, command):
    """Sends an inline command on a new connection. Returns a string or a line, or nothing if no server answers."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as connection, connection.makefile("rb") as answers:
            connection.sendall(command.encode() + b"\r\n")
            line = answers.readline()
            return (answers.read(max(0, int(line[1:]))) if line.startswith(b"$") else line).decode().strip()
    except OSError:
        return ""


class Server:
    """A process of slotcask, or of Redis if the binary is named `redis-server`."""

    def __init__(self, binary, directory, *options, store=None):
        """Starts the server. The directory `store` is moved to become its store."""
        self.directory, self.port = Path(directory), free_port()
        self.directory.mkdir(parents=True)
        if store:
            store.rename(self.directory / "db")
        self.binary = binary
        self.command = [binary, *self.arguments(), *options]
        self.start()

    def arguments(self):
        if Path(self.binary).name == "redis-server":
            return ["--bind", "127.0.0.1", "--port", str(self.port), "--save", ""]
        return ["serve", "db", "--listen", f"127.0.0.1:{self.port}"]

    def start(self):
        # The server would read variables such as SLOTCASK_SEED as its options.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SLOTCASK_")}
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(self.command, cwd=self.directory, env=environment, stdout=log, stderr=log)

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def wait(self):
        def answers():
            if self.process.poll() is not None:
                raise RuntimeError(f"the server has ended:\n{self.log()}")
            return ask(self.port, "DBSIZE").startswith(":")

        wait_for("the server to answer", answers)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        try:
            self.wait()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *_):
        self.kill()


class Cluster:
    """Three members of a cluster, each with a port for Sentinel clients."""

    def __init__(self, binary, directory):
        secret = Path(directory) / "secret"
        secret.parent.mkdir(parents=True)
        secret.write_text("a secret that members share")
        secret.chmod(0o600)
        peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.sentinels = [free_port() for _ in peers]
        shared = ["--cluster", ",".join(peers), "--cluster-secret-file", str(secret)]
        self.members = [
            Server(binary, secret.parent / f"member-{at}", *shared, "--advertise", peer, "--sentinel", f"127.0.0.1:{self.sentinels[at]}")
            for at, peer in enumerate(peers)
        ]

    def leader(self):
        leaders = lambda: [member for member in self.members if "role:master" in ask(member.port, "INFO replication")]
        return wait_for("a leader", leaders)[0]

    def kill_leader(self):
        """Kills the leader, waits for the next one, and starts the killed member again."""
        killed = self.leader()
        killed.kill()
        self.leader()
        killed.start()
        killed.wait()

    def __enter__(self):
        try:
            for member in self.members:
                member.wait()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
