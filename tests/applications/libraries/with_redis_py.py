"""The tests of redis-py, from its source package, in both protocols. redis_py.tsv lists those that are left out."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from common import PORT, unpack_source

UNITS = [f"tests/test_{name}.py" for name in ("commands", "hash", "pipeline", "scripting", "lock")]
CACHE = "tests/test_cache.py::TestCache"


def refuse_other_addresses(event: str, arguments: tuple) -> None:
    """Fails a test before it looks up or contacts anything but the server under test."""
    if event in ("socket.connect", "socket.getaddrinfo"):
        address = arguments[1] if event == "socket.connect" else arguments[:2]
        if address != ("127.0.0.1", int(PORT)):
            pytest.fail(f"the test would contact {address}: list it in redis_py.tsv")


def pytest_configure() -> None:
    sys.addaudithook(refuse_other_addresses)


def pytest_collection(session: pytest.Session) -> None:
    """Selects the tests for Redis 8.8. The reported version would skip those of newer commands."""
    session.config.REDIS_INFO["version"] = "8.8.0"


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    lines = Path(__file__).with_name("redis_py.tsv").read_text().splitlines()
    for reason, pattern in (line.split("\t") for line in lines if not line.startswith("#")):
        for item in items:
            if re.fullmatch(pattern, item.originalname.removeprefix("test_")):
                item.add_marker(pytest.mark.skip(reason=reason))


if __name__ == "__main__":
    source, url, summary = unpack_source("redis"), f"redis://127.0.0.1:{PORT}/0", []
    # This variable would replace the URL.
    os.environ.pop("RE_CLUSTER", None)
    # pytest loads this file again, as a plugin.
    command = [sys.executable, "-m", "pytest", "-q", "--tb=native", "-p", "with_redis_py", "-o", "addopts="]
    command += ["-m", "not onlycluster and not redismod and not replica"]
    command += [f"--redis-url={url}", f"--redis-mod-url={url}"]
    for protocol, units in [(3, [*UNITS, CACHE]), (2, UNITS)]:
        words = [*command, f"--protocol={protocol}", *units]
        result = subprocess.run(words, cwd=source, stdout=subprocess.PIPE, text=True)
        assert result.returncode == 0, result.stdout
        summary.append(f"RESP{protocol}: " + re.search(r"\d+ passed, \d+ skipped", result.stdout)[0])
    Path("summary").write_text("; ".join(summary))
