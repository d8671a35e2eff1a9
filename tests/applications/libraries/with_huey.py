"""Huey with priorities: results, pipelines, retries, locks and scheduled tasks."""

from common import JOBS, count, fail_once, running, url, wait_for
from huey import PriorityRedisHuey, RedisHuey

plain = RedisHuey("plain", url=url(4))
ranked = PriorityRedisHuey("ranked", url=url(4))


def add(left, right):
    return left + right


# A task's name includes its module, so the program imports itself below.
adders = [huey.task()(add) for huey in (plain, ranked)]


@plain.task(retries=1)
@plain.lock_task("flaky")
def flaky():
    fail_once("flaky")


def main():
    consumer = ["-m", "huey.bin.huey_consumer", "--workers", "2", "--quiet"]
    with running(*consumer, "with_huey.plain"), running(*consumer, "with_huey.ranked"):
        for huey, task in zip((plain, ranked), adders):
            results = [task(n, 1, priority=n % 3 if huey is ranked else None) for n in range(JOBS)]
            assert [result.get(blocking=True, timeout=120) for result in results] == list(range(1, JOBS + 1))
            assert huey.enqueue(task.s(1, 2).then(task, 3)).get(blocking=True, timeout=60) == [3, 6]
            assert task.schedule((2, 2), delay=1).get(blocking=True, timeout=60) == 4
            assert huey.pending_count() == huey.scheduled_count() == 0
        flaky()
        wait_for("the second attempt", lambda: count("flaky") == 2)


if __name__ == "__main__":
    import with_huey

    with_huey.main()
