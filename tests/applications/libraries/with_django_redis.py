"""The tests of django-redis, from its source package. Only the ports in their settings change."""

import re
import socket
import subprocess
import sys
from pathlib import Path

from common import PORT, unpack_source

source = unpack_source("django-redis")

# Some tests need a port that refuses connections.
closed = socket.socket()
closed.bind(("127.0.0.1", 0))
ports = {"6379": PORT, "56379": closed.getsockname()[1]}
for file in (source / "tests/settings").glob("*.py"):
    file.write_text(re.sub(r":(5?6379)\b", lambda found: f":{ports[found[1]]}", file.read_text()))

# Django reads its settings once, so each of them needs a process. Left out: further compressors, Sentinel,
# a Unix socket, other serializers and the sharded client. Some tests of the last two fail with Redis too.
passed = 0
for settings in ["sqlite and not sqlite_", "sqlite_herd", "sqlite_lz4"]:
    pytest = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-o", "addopts=", "-k", settings]
    result = subprocess.run(pytest, cwd=source, stdout=subprocess.PIPE, text=True)
    assert result.returncode == 0, result.stdout
    passed += int(re.search(r"(\d+) passed", result.stdout)[1])
Path("summary").write_text(f"{passed} tests")
