"""States that real servers do not reach on demand. The browser gets a server's files, and a made-up status.json."""

import re
from pathlib import Path
from typing import Any

from browser import LOST, TAG, Tab, new_tab
from playwright.sync_api import Route, expect

Json = dict[str, Any]
HIDE = """(hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
}"""


def crowded_server(number: int) -> Json:
    vitals = {
        "version": "0.2.0",
        "uptime_seconds": 400_000,
        "keys": 1_234_567_890,
        "clients": 9876,
        "disk_free_bytes": (number + 1) << 38,
        "disk_size_bytes": 4 << 40,
        "memory_bytes": 100 << 30,
        "memory_limit_bytes": 256 << 30,
        "clock_offset_ms": -400 * number,
        "archive": {"url": "s3://bucket/it's mine", "state": "archiving", "age_seconds": 1.2, "backlog_bytes": 9 << 20},
        "backup": {"age_seconds": 9000, "error": TAG if number == 2 else None},
        "certificates": {"redis": 9_000_000, "etcd": -300},
    }
    records = [shard * number * 37 % 900 if shard % 3 else 0 for shard in range(64)]
    return {
        "address": f"slotcask-{number}.slotcask.{'long' * 10}.svc.cluster.example:7070",
        "asked": number == 0,
        "role": {0: "leader", 3: "unreachable", 8: "learner"}.get(number, "follower"),
        "lag": {"records": records, "seconds": 2.5, "copying": number == 8} if number else None,
        "vitals": None if number == 3 else vitals,
    }


class Proxy:
    """Serves the page below a prefix, with nine servers of 64 shards. Each report is two seconds after the last."""

    def __init__(self, tab: Tab) -> None:
        self.servers = [crowded_server(number) for number in range(9)]
        self.cluster: Json | None = None
        self.problems = [self.problem("first")]
        self.polls, self.rounds, self.time_ms = 0, 1000, 1_797_700_000_000
        # The arguments of another answer than the report. With none, the request gets no answer.
        self.fault: Json | None = None
        self.unanswered: list[Route] = []
        tab.page.route("**/*", lambda it: it.fulfill(response=it.fetch(url=it.request.url.replace("/prefix", ""))))
        tab.page.route("**/status.json", self.answer)

    def problem(self, code: str) -> Json:
        server = self.servers[3]["address"]
        step = f"run `slotcask cluster remove {code} {server}`"
        return {"verdict": "degraded", "code": code, "server": server, "what": f"{TAG} does not answer", "next": step}

    def answer(self, route: Route) -> None:
        if self.fault == {}:
            self.unanswered.append(route)
        else:
            route.fulfill(**self.fault or {"json": self.report()})

    def report(self) -> Json:
        self.polls, self.rounds, self.time_ms = self.polls + 1, self.rounds + 1, self.time_ms + 2000
        # The slow samples are older than the page, so they must not count.
        counts = [0, 100 * self.rounds, 1_000_000]
        table = {"kind": "large", "rows": 10**10, "bytes": 1 << 42, "memory_bytes": 1023 << 20}
        return {
            "verdict": "degraded",
            "problems": self.problems,
            "time_ms": self.time_ms,
            "servers": self.servers,
            "cluster": self.cluster,
            "tables": [table | {"name": name} for name in [TAG, "n" * 255, *map(str, range(48))]],
            "table_count": 4000,
            "traffic": [{"name": "reads", "total": 500 * self.rounds, "bounds_us": [100, 200], "counts": counts}],
            "restorable": [
                {"from": "2026-12-12T14:00:00.000Z", "to": "2026-12-15T09:30:00.000Z"},
                {"from": "2026-12-16T01:00:00.000Z", "to": f"2026-12-19T14:02:07.{self.polls:03}Z"},
            ],
        }


def check_charts(tab: Tab, proxy: Proxy) -> None:
    expect(tab.find("#rate .legend")).to_contain_text("reads 250/s")
    expect(tab.find("#latency .legend")).to_contain_text(re.compile(r"199\sµs.*median 150\sµs"))
    # A restart and a gap each break the line, and leave no spike.
    line, piece = tab.find("#rate .chart .series-0"), r"(M[\d.]+ 16.67h0.1(L[\d.]+ 16.67)*)"
    proxy.rounds = 0
    expect(line).to_have_attribute("d", re.compile(f"^{piece}{{2}}$"))
    proxy.time_ms += 60_000
    expect(line).to_have_attribute("d", re.compile(f"^{piece}{{3}}$"))


def check_selection(tab: Tab, proxy: Proxy) -> None:
    for selector, start in [("#problems code", "cluster remove first"), (".command", r"restore 's3://bucket/it'\''s")]:
        tab.find(selector).click(position={"x": 100, "y": 8})
        selected = tab.page.evaluate("String(getSelection())")
        assert selected.startswith(f"slotcask {start}"), selected
        proxy.problems.insert(0, proxy.problem(f"newer-{len(proxy.problems)}"))
        expect(tab.find("#problems li")).to_have_count(len(proxy.problems))
        assert tab.page.evaluate("String(getSelection())") == selected


def check_bad_answers(tab: Tab, proxy: Proxy) -> None:
    tab.may_lose_server = True
    faults: list[tuple[Json, str]] = [
        ({"status": 502}, "HTTP status 502"),
        ({"json": {"verdict": "healthy"}}, "cannot be read"),
        ({}, "has not answered"),
        ({"body": "<p>Please log in"}, "cannot be read"),
    ]
    for proxy.fault, reason in faults:
        expect(tab.find("#summary")).to_contain_text(reason)
        tab.await_verdict(LOST)
    proxy.fault = None
    for route in proxy.unanswered:
        route.abort()
    tab.await_verdict("Degraded")


def check_hidden(tab: Tab, proxy: Proxy) -> None:
    # A headless tab is always visible.
    tab.page.evaluate(HIDE, True)
    polls = proxy.polls
    for _ in range(20):
        tab.page.clock.run_for(2000)
    tab.await_verdict("Paused")
    assert proxy.polls <= polls + 1, "only a request that was on its way may arrive"
    tab.page.evaluate(HIDE, False)
    tab.await_verdict("Degraded")


def check(url: str, screenshots: Path) -> None:
    with new_tab(f"{url}prefix/", screenshots) as tab:
        proxy = Proxy(tab)
        tab.page.clock.install()
        tab.open()
        check_charts(tab, proxy)
        expect(tab.find(".server")).to_have_count(9)
        expect(tab.find(".shards").first.locator("g")).to_have_count(64)
        disk = tab.find("#resources td[data-label=Disk]").first
        expect(disk).to_contain_text(re.compile(r"256\sGiB free"))
        expect(disk.locator(".fill")).to_have_attribute("width", "6.25")
        tab.look("crowded")
        check_selection(tab, proxy)
        proxy.cluster, proxy.servers[0]["role"] = {"term": 7, "leader_seconds": 3}, "waiting"
        expect(tab.find(".server").first).to_contain_text("No leader")
        tab.look("election")
        check_bad_answers(tab, proxy)
        check_hidden(tab, proxy)
