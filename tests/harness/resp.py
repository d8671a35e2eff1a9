"""A client of RESP2. It never repeats a request, so the caller sees each outcome."""

import socket
from contextlib import closing
from typing import Any

Address = tuple[str, int]


class NoEffect(OSError):
    """An error after which the manual promises that the request had no effect."""


class Connection:
    """The timeout, in seconds, applies to each operation on the socket. `source` is the client's own address."""

    def __init__(self, address: Address, timeout: float = 30, source: Address | None = None) -> None:
        self.socket = socket.create_connection(address, timeout, source)
        self.replies = self.socket.makefile("rb")

    def ask(self, *words: object) -> Any:
        """Returns a string, an integer, a list or None. Raises OSError for an error reply and a lost connection."""
        parts = [str(word).encode(errors="surrogateescape") for word in words]
        self.socket.sendall(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in parts))
        return self.reply()

    def reply(self) -> Any:
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise OSError("the connection was closed")
        kind, text = line[:1], line[1:-2].decode()
        match kind:
            case b"+":
                return text
            case b":":
                return int(text)
            case b"$" | b"*" if text == "-1":
                return None
            case b"*":
                return [self.reply() for _ in range(int(text))]
            case b"$":
                value = self.replies.read(int(text) + 2)
                if len(value) < int(text) + 2:
                    raise OSError("the connection was closed")
                return value[:-2].decode(errors="surrogateescape")
        raise NoEffect(text) if text.startswith("TRYAGAIN") else OSError(text)

    def close(self) -> None:
        self.replies.close()
        self.socket.close()


def ask(address: Address, *words: object, secret: str | None = None, timeout: float = 30) -> Any:
    """Sends one command on a new connection."""
    with closing(Connection(address, timeout)) as connection:
        if secret:
            connection.ask("AUTH", secret)
        return connection.ask(*words)
