"""RedBeat keeps Celery's schedule in Redis: a periodic entry runs, and stays until it is deleted."""

from celery import Celery
from celery.schedules import schedule
from common import count, running, traces, url, wait_for
from redbeat import RedBeatSchedulerEntry

app = Celery("with_redbeat", broker=url(0))
app.conf.update(redbeat_redis_url=url(2), beat_max_loop_interval=1, redbeat_lock_timeout=60)


@app.task(name="tick")
def tick():
    traces.incr("ticks")


if __name__ == "__main__":
    entry = RedBeatSchedulerEntry("ticks", "tick", schedule(run_every=0.5), app=app).save()
    celery = ["-m", "celery", "-A", "with_redbeat"]
    with running(*celery, "worker", "--pool", "solo"), running(*celery, "beat", "-S", "redbeat.RedBeatScheduler"):
        wait_for("three runs", lambda: count("ticks") >= 3)
    assert RedBeatSchedulerEntry.from_key(entry.key, app=app).total_run_count >= 2
    entry.delete()
    try:
        RedBeatSchedulerEntry.from_key(entry.key, app=app)
        raise AssertionError("the deleted entry exists")
    except KeyError:
        pass
