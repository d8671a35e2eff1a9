"""Connections for Redis, etcd's JSON gateway and HTTPS. None repeats a request, so the caller sees each outcome."""

import base64
import functools
import http.client
import json
import ssl
from typing import Any

from harness.resp import Connection, NoEffect

REDIS, ETCD, SENTINEL, PEERS = 6379, 2379, 26379, 7070
# Clients have their own address, so they reach both sides of a partition.
SOURCE = ("127.0.0.1", 0)
TIMEOUT = 20


def password_of(user: str) -> str:
    return f"made-up-password-of-{user}"


class Redis(Connection):
    def __init__(self, host: str, user: str) -> None:
        super().__init__((host, REDIS), TIMEOUT, SOURCE)
        self.ask("AUTH", user, password_of(user))


@functools.cache
def tls() -> ssl.SSLContext:
    context = ssl.create_default_context(cafile="ca.pem")
    context.load_cert_chain("nobody.pem", "nobody.key")
    return context


class Https:
    def __init__(self, host: str, port: int) -> None:
        self.connection = http.client.HTTPSConnection(host, port, timeout=TIMEOUT, source_address=SOURCE, context=tls())
        self.headers = {"Content-Type": "application/json"}

    def request(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        try:
            self.connection.request(method, path, None if body is None else json.dumps(body), self.headers)
            answer = self.connection.getresponse()
            return answer.status, answer.read().decode()
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error


def b64(value: object) -> str:
    return base64.b64encode(str(value).encode()).decode()


def pairs_of(answer: Any) -> dict[str, str]:
    """The keys and values in the answer to a range."""
    return {base64.b64decode(it["key"]).decode(): base64.b64decode(it["value"]).decode("latin-1") for it in answer.get("kvs", [])}


class Etcd(Https):
    def __init__(self, host: str, user: str | None) -> None:
        super().__init__(host, ETCD)
        if user:
            self.headers["Authorization"] = self.call("auth/authenticate", name=user, password=password_of(user))["token"]

    def call(self, route: str, **request: object) -> Any:
        status, text = self.request("POST", f"/v3/{route}", request)
        if status != 200:
            raise NoEffect(text) if "etcdserver: no leader" in text else OSError(text)
        return json.loads(text)

    def below(self, folder: str) -> dict[str, str]:
        return pairs_of(self.call("kv/range", key=b64(f"{folder}/"), range_end=b64(f"{folder}0")))
