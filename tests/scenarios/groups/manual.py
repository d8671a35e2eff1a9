"""Runs the first section of the manual's page on free ports. A comment in its commands is a line of their output."""

import re
from contextlib import ExitStack
from pathlib import Path

from harness.ports import reserve_port
from harness.processes import environment, session

PAGE = Path(__file__).resolve().parents[3] / "docs/operating/GROUPS.md"


def check(stack: ExitStack, binary: str, directory: Path) -> None:
    section = PAGE.read_text().partition("\n## From one group to three\n")[2].partition("\n## ")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))
    ports = {port: str(reserve_port()) for port in set(re.findall(r"\b70[0-9]{2}\b", script))}
    script = re.sub(r"\b70[0-9]{2}\b", lambda found: ports[found[0]], script)
    (directory / "bin").mkdir()
    (directory / "bin/slotcask").symlink_to(binary)
    variables = environment() | {"PATH": f"{directory}/bin:{environment()['PATH']}"}
    shell = stack.enter_context(session(directory / "page", "bash", "-ec", script, cwd=directory, env=variables))
    status, output = shell.wait(300), (directory / "page.log").read_text()
    assert status == 0, output
    expected, rest = re.findall(r"^# (.*)", script, re.MULTILINE), output
    assert len(expected) >= 5, "the page shows no output"
    for line in expected:
        found = re.search(".*".join(map(re.escape, line.split(".."))), rest)
        assert found, f"the output lacks {line}:\n{output}"
        rest = rest[found.end() :]
