"""What the threads of a soak share: its phase, its counts and its failures."""

import random
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable
from typing import TypeVar

from .ledger import ViolationError

T = TypeVar("T")

# A client that achieves nothing for this long has stalled, however busy the machine is.
STALL_SECONDS = 300


class Soak:
    def __init__(self, seed: int, seconds: int, retention_seconds: int) -> None:
        self.seed, self.seconds, self.retention_seconds = seed, seconds, retention_seconds
        self.started_at = time.monotonic()
        self.interrupted = threading.Event()
        # First the writers stop. Once they have ended, the readers catch up and end too.
        self.stopping = threading.Event()
        self.draining = threading.Event()
        # Set while the transactional producer commits or aborts.
        self.ending_transaction = threading.Event()
        self.failures: list[str] = []
        self.counts: Counter[str] = Counter()
        self.progressed_at: dict[str, float] = {}
        self.lock = threading.Lock()

    def elapsed(self) -> float:
        return time.monotonic() - self.started_at

    def say(self, text: str) -> None:
        print(f"{self.elapsed():6.0f} s  {text}\n", end="")

    def random(self, purpose: str) -> random.Random:
        return random.Random(f"{self.seed}/{purpose}")

    def count(self, name: str, amount: int = 1) -> None:
        """Adds to a count. The soak fails if it stays at 0."""
        with self.lock:
            self.counts[name] += amount

    def progress(self, name: str, amount: int = 1) -> None:
        """Adds to a count that must keep growing. The first call starts the watch."""
        self.count(name, amount)
        with self.lock:
            if amount or name not in self.progressed_at:
                self.progressed_at[name] = self.elapsed()

    def stalled(self) -> list[str]:
        with self.lock:
            limit = self.elapsed() - STALL_SECONDS
            return [name for name, instant in self.progressed_at.items() if instant < limit]

    def spawn(self, name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
        """Starts a thread whose exception fails the soak."""

        def guarded() -> None:
            try:
                work(*arguments)
            except ViolationError as violation:
                self.failures.append(f"{name}: {violation}")
            except BaseException:
                self.failures.append(f"{name}: {traceback.format_exc()}")

        thread = threading.Thread(target=guarded, name=name, daemon=True)
        thread.start()
        return thread


def retry(what: str, attempt: Callable[[], T], *errors: type[Exception]) -> T:
    """Repeats an attempt that fails with one of the errors that faults cause."""
    # This ends before the watch for stalls does, because it can report the error.
    seconds = STALL_SECONDS - 30
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except errors as error:
            if time.monotonic() > deadline:
                raise ViolationError(f"cannot {what} for {seconds} s: {error!r}") from error
        time.sleep(1)
