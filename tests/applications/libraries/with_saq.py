"""SAQ: results, retries, scheduled jobs and the queue's statistics."""

import asyncio
import time

from common import JOBS, fail_once, running, url, wait_for
from redis import Redis
from saq import Queue, Status


async def add(context, *, left, right):
    return left + right


async def flaky(context):
    fail_once("flaky")
    return "done"


queue = Queue.from_url(url(7))
settings = {"queue": queue, "functions": [add, flaky], "concurrency": 8, "timers": {"sweep": 600}}


async def main():
    # A sweep aborts jobs that a worker has taken but not yet marked, so the jobs wait for the end of the first.
    store = Redis.from_url(url(7))
    wait_for("the first sweep", lambda: store.exists("saq:default:sweep"))
    sums = await queue.map("add", [{"left": n, "right": 1} for n in range(JOBS)], timeout=120)
    assert sums == list(range(1, JOBS + 1))
    assert await queue.apply("flaky", retries=3, timeout=60) == "done"
    job = await queue.enqueue("add", left=2, right=2, scheduled=int(time.time()) + 1)
    await job.refresh(60)
    assert (job.status, job.result) == (Status.COMPLETE, 4)
    assert (await queue.info())["queued"] == 0


if __name__ == "__main__":
    with running("-m", "saq", "with_saq.settings", "--quiet"):
        asyncio.run(main())
