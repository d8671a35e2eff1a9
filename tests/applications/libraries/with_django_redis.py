"""The tests of django-redis, from its source package. Only the ports in their settings change."""

import re
import socket
import subprocess
import sys
import tarfile
from importlib.metadata import version
from pathlib import Path

from common import PORT

download = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", "django-redis", "--dest", sys.prefix]
package = Path(sys.prefix) / f"django_redis-{version('django-redis')}.tar.gz"
if not package.exists():
    subprocess.run([*download, f"django-redis=={version('django-redis')}"], check=True)
with tarfile.open(package) as archive:
    archive.extractall(filter="data") if hasattr(tarfile, "data_filter") else archive.extractall()
source = Path(package.name.removesuffix(".tar.gz"))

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
