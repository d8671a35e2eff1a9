"""What the Python programs of this folder share. `run` starts them with the server's port in PORT."""

import os
import subprocess
import sys
import tarfile
import time
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path

import redis

PORT = int(os.environ["PORT"])
JOBS = 200


def url(database):
    return f"redis://127.0.0.1:{PORT}/{database}"


# Jobs leave their traces in a database of their own.
traces = redis.Redis.from_url(url(15))


def wait_for(what, look, seconds=120):
    end = time.monotonic() + seconds
    while not look():
        assert time.monotonic() < end, f"waited {seconds} s for {what}"
        time.sleep(0.05)


def count(name):
    return int(traces.get(name) or 0)


def fail_once(name):
    if traces.incr(name) == 1:
        raise RuntimeError("the first attempt fails on purpose")


@contextmanager
def running(*arguments):
    """Runs Python with these arguments beside the block."""
    process = subprocess.Popen([sys.executable, *arguments])
    try:
        yield process
        assert process.poll() is None, f"{arguments} has ended"
    finally:
        process.terminate()
        # A worker of RQ may join a thread that waits 60 s for a message, also with Redis.
        process.wait(90)


def unpack_source(name):
    """Unpacks the source package of an installed package into the current directory, and returns its path."""
    download = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", name, "--dest", sys.prefix]
    source = f"{name.replace('-', '_')}-{version(name)}"
    package = Path(sys.prefix) / f"{source}.tar.gz"
    if not package.exists():
        subprocess.run([*download, f"{name}=={version(name)}"], check=True)
    with tarfile.open(package) as archive:
        archive.extractall(filter="data") if hasattr(tarfile, "data_filter") else archive.extractall()
    return Path(source)
