"""scrapy-redis: two spiders share a queue and a filter of duplicates, and crawl each page of a local site once."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from common import JOBS, running, url, wait_for
from redis import Redis
from scrapy_redis.spiders import RedisSpider


class Spider(RedisSpider):
    name = "pages"
    custom_settings = {
        "SCHEDULER": "scrapy_redis.scheduler.Scheduler",
        "SCHEDULER_PERSIST": True,
        "DUPEFILTER_CLASS": "scrapy_redis.dupefilter.RFPDupeFilter",
        "ITEM_PIPELINES": {"scrapy_redis.pipelines.RedisPipeline": 1},
        "REDIS_URL": url(10),
        "TELNETCONSOLE_ENABLED": False,
        "HTTPPROXY_ENABLED": False,
    }

    def parse(self, response):
        yield {"page": response.url.rsplit("/", 1)[1]}
        yield from response.follow_all(css="a")


class Site(BaseHTTPRequestHandler):
    def do_GET(self):
        page = 0 if self.path == "/start" else int(self.path[1:])
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write("".join(f'<a href="/{(3 * page + step) % JOBS}">link</a>' for step in range(5)).encode())

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    site = ThreadingHTTPServer(("127.0.0.1", 0), Site)
    threading.Thread(target=site.serve_forever, daemon=True).start()
    store = Redis.from_url(url(10))
    store.lpush("pages:start_urls", json.dumps({"url": f"http://127.0.0.1:{site.server_port}/start"}))
    spider = ["-m", "scrapy", "runspider", __file__, "--loglevel", "WARNING"]
    with running(*spider), running(*spider):
        wait_for("all pages", lambda: store.llen("pages:items") > JOBS)
    pages = [json.loads(item)["page"] for item in store.lrange("pages:items", 0, -1)]
    assert sorted(pages) == sorted(["start", *map(str, range(JOBS))])
