"""Decides which worker runs which tests, and in what order."""

import threading
from itertools import groupby, zip_longest

from .results import Test

# Long classes are spread over the workers, but each batch repeats the setup of its class.
BATCH_METHODS = 6


class Schedule:
    """The batches that are due. A worker stays in one module, whose code its JVM has compiled."""

    def __init__(self, tests: list[Test]) -> None:
        self.lock = threading.Lock()
        modules = groupby(tests, lambda test: test.module)
        self.due = {module: split_into_batches(list(group)) for module, group in modules}
        self.workers = dict.fromkeys(self.due, 0)

    def take(self, previous: str | None) -> list[Test]:
        """Returns a batch for a worker that has run the module `previous`, or none at the end."""
        with self.lock:
            if previous and self.due[previous]:
                return self.due[previous].pop(0)
            backlog = {each: len(self.due[each]) / (self.workers[each] + 0.5) for each in self.due}
            if not any(backlog.values()):
                return []
            module = max(backlog, key=lambda each: backlog[each])
            self.workers[module] += 1
            return self.due[module].pop(0)


def split_into_batches(tests: list[Test]) -> list[list[Test]]:
    """Lets the classes take turns, so that a fault in any of them shows early."""
    classes = [list(group) for _, group in groupby(tests, lambda test: test.class_name)]
    batches = [
        [methods[start : start + BATCH_METHODS] for start in range(0, len(methods), BATCH_METHODS)]
        for methods in classes
    ]
    return [batch for turn in zip_longest(*batches) for batch in turn if batch]
