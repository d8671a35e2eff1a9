"""APScheduler: a second scheduler runs the jobs that the first has stored."""

from datetime import datetime, timedelta, timezone

from apscheduler.jobstores.redis import RedisJobStore
from apscheduler.schedulers.background import BackgroundScheduler
from common import JOBS, PORT, count, traces, wait_for


def trace(name):
    traces.incr(name)


def start(paused):
    store = RedisJobStore(db=8, host="127.0.0.1", port=PORT)
    scheduler = BackgroundScheduler(jobstores={"default": store}, job_defaults={"misfire_grace_time": None}, timezone="UTC")
    scheduler.start(paused)
    return scheduler


first = start(paused=True)
for n in range(JOBS):
    first.add_job(trace, "date", ["once"], run_date=datetime.now(timezone.utc) + timedelta(milliseconds=5 * n))
first.add_job(trace, "interval", ["ticks"], seconds=0.2, id="ticks")
assert len(first.get_jobs()) == JOBS + 1
second = start(paused=False)
wait_for("all jobs", lambda: count("once") == JOBS and count("ticks") >= 3 and len(second.get_jobs()) == 1)
second.remove_job("ticks")
assert second.get_jobs() == []
second.shutdown()
