"""redis-py's cluster client, until a file exists: with_redis_py.py PORT FILE. An error or a wrong count ends it."""

import sys
from pathlib import Path

import redis

KEYS = 200
clients = [redis.RedisCluster("127.0.0.1", int(sys.argv[1]), protocol=protocol) for protocol in (2, 3)]
messages = clients[0].pubsub(ignore_subscribe_messages=True)
messages.subscribe("news")
script = "return redis.call('incr', KEYS[1])"
print("connected", flush=True)
turn = 0
while not Path(sys.argv[2]).exists():
    turn += 1
    client = clients[turn % 2]
    pipeline = client.pipeline()
    for number in range(KEYS):
        pipeline.incr(f"py:{number}")
    assert pipeline.execute() == [turn] * KEYS
    for tag in range(10):
        assert client.eval(script, 1, f"{{{tag}}}script") == turn
        assert client.zadd(f"{{{tag}}}zset", {str(turn): turn}) == 1
        transaction = client.pipeline(transaction=True)
        assert transaction.incr(f"{{{tag}}}one").incr(f"{{{tag}}}two").execute() == [turn, turn]
assert set(clients[0].mget_nonatomic([f"py:{number}" for number in range(KEYS)])) == {str(turn).encode()}
assert len(set(clients[1].scan_iter("py:*", 100))) == KEYS
print(f"redis-py {redis.__version__}: {turn} turns of {KEYS + 40} writes")
