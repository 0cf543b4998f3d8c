"""Runs a function in a process of its own, where it shares no interpreter lock with a row."""

import gc
import multiprocessing
import os
from collections.abc import Callable

StopCheck = Callable[[], bool]


class Child[T]:
    def __init__(self, work: Callable[[StopCheck], T]) -> None:
        """Starts `work`, which must return once its argument returns true."""
        context, parent = multiprocessing.get_context("fork"), os.getpid()
        self.results, sender = context.Pipe(duplex=False)
        self.is_stopping = context.RawValue("b", False)

        def run() -> None:
            gc.disable()
            # Only the parent handles Ctrl-C.
            os.setpgid(0, 0)
            self.results.close()
            sender.send(work(lambda: self.is_stopping.value or os.getppid() != parent))

        self.process = context.Process(target=run)
        self.process.start()
        sender.close()

    def schedule(self, policy: int) -> None:
        assert self.process.pid, "the process has been started"
        os.sched_setscheduler(self.process.pid, policy, os.sched_param(0))

    def finish(self) -> T:
        """Returns the result. Raises `EOFError` if the function has failed."""
        self.schedule(os.SCHED_OTHER)
        self.is_stopping.value = True
        result: T = self.results.recv()
        return result

    def kill(self) -> None:
        self.process.kill()
        self.process.join()
        self.results.close()
