"""The thread that each client runs on."""

import random
import threading
import time
import traceback
from abc import ABC, abstractmethod
from datetime import datetime, timezone
from typing import Generic, TypeVar

from checks import check, guards

Connection = TypeVar("Connection")
STEPS_PER_CONNECTION = 100


class Client(ABC, Generic[Connection]):
    """Repeats a step. It connects again after an error and at intervals, so that a leak per connection shows."""

    def __init__(self, name: str, pause: float) -> None:
        self.name, self.pause, self.random = name, pause, random.Random(random.random())
        self.steps, self.errors, self.failure = 0, 0, ""
        self.is_paused, self.stepping = False, threading.Lock()

    @abstractmethod
    def connect(self) -> Connection: ...

    @abstractmethod
    def step(self, connection: Connection) -> None:
        """Raises OSError if the server gives no result, and Failure for a wrong one."""

    def start(self) -> None:
        guards.append(lambda: check(not self.failure, f"{self.name}: {self.failure}"))
        threading.Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        connection = None
        while not self.failure:
            time.sleep(self.random.uniform(0, 2 * self.pause))
            try:
                with self.stepping:
                    if self.is_paused:
                        continue
                    if connection is None or self.steps % STEPS_PER_CONNECTION == 0:
                        connection = self.connect()
                    self.step(connection)
                    self.steps += 1
            except OSError as error:
                connection, self.errors = None, self.errors + 1
                with open("clients.log", "a") as log:
                    log.write(f"{datetime.now(timezone.utc):%T.%f} {self.name}: {str(error).strip()}\n")
                time.sleep(0.3)
            except Exception:
                self.failure = traceback.format_exc()
