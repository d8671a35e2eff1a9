"""RQ with two workers: results, dependencies, retries, scheduled and failed jobs."""

import operator
from datetime import timedelta

from common import JOBS, count, fail_once, running, url, wait_for
from redis import Redis
from rq import Queue, Retry, Worker

queue = Queue(connection=Redis.from_url(url(3)))
worker = ["-m", "rq.cli", "worker", "--url", url(3), "--quiet", "--with-scheduler"]
with running(*worker), running(*worker):
    jobs = [queue.enqueue(operator.add, n, 1) for n in range(JOBS)]
    others = [
        queue.enqueue(operator.mul, 6, 7, depends_on=jobs[-3:]),
        queue.enqueue(fail_once, "flaky", retry=Retry(max=2)),
        queue.enqueue_in(timedelta(seconds=1), operator.neg, 5),
    ]
    failing = queue.enqueue(operator.truediv, 1, 0)
    wait_for("all jobs", lambda: queue.finished_job_registry.count == JOBS + 3 and failing.is_failed)
    assert [job.return_value() for job in jobs + others] == [*range(1, JOBS + 1), 42, None, -5]
    assert count("flaky") == 2 and "ZeroDivisionError" in failing.latest_result().exc_string
    assert queue.failed_job_registry.get_job_ids() == [failing.id]
    assert Worker.count(queue=queue) == 2
