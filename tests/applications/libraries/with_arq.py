"""arq with two workers: results, unique, deferred and retried jobs."""

import asyncio

from arq import Retry, create_pool
from arq.connections import RedisSettings
from common import JOBS, running, url


async def add(context, left, right):
    return left + right


async def flaky(context):
    if context["job_try"] == 1:
        raise Retry(defer=0.2)
    return context["job_try"]


class Settings:
    functions = [add, flaky]
    redis_settings = RedisSettings.from_dsn(url(6))
    poll_delay = 0.05


async def main():
    pool = await create_pool(Settings.redis_settings)
    jobs = [await pool.enqueue_job("add", n, 1) for n in range(JOBS)]
    assert [await job.result(120, poll_delay=0.05) for job in jobs] == list(range(1, JOBS + 1))
    deferred = await pool.enqueue_job("add", 2, 2, _job_id="unique", _defer_by=1)
    assert await pool.enqueue_job("add", 3, 3, _job_id="unique") is None
    assert await deferred.result(60) == 4
    assert await (await pool.enqueue_job("flaky")).result(60) == 2
    assert await pool.queued_jobs() == []


if __name__ == "__main__":
    with running("-m", "arq", "with_arq.Settings"), running("-m", "arq", "with_arq.Settings"):
        asyncio.run(main())
