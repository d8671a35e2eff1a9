"""Celery with Redis as broker and for results: groups, chains, chords, retries, priorities and remote control."""

from celery import Celery, chain, chord, group
from common import JOBS, fail_once, running, url

app = Celery("with_celery", broker=url(0), backend=url(1))
app.conf.task_acks_late = True


@app.task(name="add")
def add(left, right):
    return left + right


@app.task(name="total")
def total(numbers):
    return sum(numbers)


@app.task(name="flaky", autoretry_for=[RuntimeError], default_retry_delay=0.2)
def flaky():
    fail_once("flaky")
    return "done"


if __name__ == "__main__":
    with running("-m", "celery", "-A", "with_celery", "worker", "--concurrency", "2", "--events"):
        assert group(add.s(n, 1) for n in range(JOBS))().get(120) == list(range(1, JOBS + 1))
        assert chain(add.s(1, 2), add.s(3), add.s(4))().get(60) == 10
        assert chord(add.s(n, n) for n in range(JOBS))(total.s()).get(120) == JOBS * (JOBS - 1)
        assert flaky.delay().get(60) == "done"
        assert add.apply_async((1, 1), countdown=1, priority=6).get(60) == 2
        assert app.control.ping(timeout=30, limit=1)
