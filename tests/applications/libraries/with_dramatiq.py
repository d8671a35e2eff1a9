"""Dramatiq: groups, pipelines, results, retries, delays and a rate limiter."""

import dramatiq
from common import JOBS, count, fail_once, running, url, wait_for
from dramatiq.brokers.redis import RedisBroker
from dramatiq.rate_limits import ConcurrentRateLimiter
from dramatiq.rate_limits.backends import RedisBackend as Limits
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

broker = RedisBroker(url=url(5))
broker.add_middleware(Results(backend=RedisBackend(url=url(5))))
dramatiq.set_broker(broker)
mutex = ConcurrentRateLimiter(Limits(url=url(5)), "mutex", limit=1)


@dramatiq.actor(store_results=True)
def add(left, right):
    return left + right


@dramatiq.actor(min_backoff=100, max_backoff=500)
def flaky():
    with mutex.acquire():
        fail_once("flaky")


if __name__ == "__main__":
    with running("-m", "dramatiq", "with_dramatiq", "--processes", "2", "--threads", "4"):
        jobs = dramatiq.group(add.message(n, 1) for n in range(JOBS)).run()
        assert list(jobs.get_results(block=True, timeout=120_000)) == list(range(1, JOBS + 1))
        assert (add.message(1, 2) | add.message(3)).run().get_result(block=True, timeout=60_000) == 6
        assert add.send_with_options(args=(2, 2), delay=500).get_result(block=True, timeout=60_000) == 4
        flaky.send()
        wait_for("the second attempt", lambda: count("flaky") == 2)
        broker.join("default", timeout=60_000)
