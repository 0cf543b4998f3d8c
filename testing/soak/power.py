"""Cuts the power of nodes while a transaction ends and a replica moves."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from .deployment import Cluster, Node
from .ledger import Ledger, require
from .state import STALL_SECONDS, Soak

# The link does not copy it.
MOVED = "churn-moved"
# About 4 MiB, which take several fetches.
MOVED_RECORDS, MOVE_BYTES_PER_SECOND = 7000, 400_000
MAX_DELAY_SECONDS = 0.01


@contextlib.contextmanager
def durable_topics(source: Cluster) -> Iterator[None]:
    """Applies the manual's setting for a power cut of several nodes."""
    names = [it["name"] for it in source.query("topic list")]
    topics = [it for it in names if it.startswith(("soak-", "roaming-"))] + ["__share_group_state"]
    source.insist(f"topic alter {' '.join(topics)} --set flush.messages=1")
    yield
    source.insist(f"topic alter {' '.join(topics)} --unset flush.messages")


class PowerCuts:
    """`wait` lets seconds pass, and `hold` announces a fault and lets it last."""

    def __init__(
        self,
        soak: Soak,
        source: Cluster,
        wait: Callable[[float], None],
        hold: Callable[[str], None],
    ) -> None:
        self.soak, self.source, self.wait, self.hold = soak, source, wait, hold
        self.random = soak.random("power")

    def cut(self, nodes: list[Node]) -> None:
        source, ledger = self.source, Ledger(MOVED, 0)
        records = "".join(f"{ledger.value(it).decode()}\n" for it in range(MOVED_RECORDS))
        source.wait_until_healthy()
        with durable_topics(source) if len(nodes) > 1 else contextlib.nullcontext():
            source.insist(f"topic create {MOVED} -p 1 -r 2 --if-not-exists")
            source.insist(f"topic produce {MOVED}", records)
            written = source.insist(f"topic consume {MOVED} --exit")
            require(written.endswith(records), f"{MOVED} lacks acknowledged records")
            mover = self.freeze_in_move(nodes)
            lose_page_caches(nodes)
            self.hold(f"cut the power of {', '.join(node.name for node in nodes)}")
            for node in nodes:
                node.start()
            while mover.is_alive():
                self.wait(1)
        source.wait_until_healthy()
        is_equal = source.insist(f"topic consume {MOVED} --exit") == written
        require(is_equal, f"the records of {MOVED} have changed in its move")
        source.insist(f"topic delete {MOVED} --if-exists")

    def replicas(self) -> list[int]:
        return list(self.source.query(f"topic describe {MOVED}")[0]["partitions"][0]["replicas"])

    def freeze_in_move(self, nodes: list[Node]) -> threading.Thread:
        """Repeats a move among all three nodes until one is interrupted, and returns its thread."""
        deadline = self.soak.elapsed() + STALL_SECONDS
        while True:
            require(self.soak.elapsed() < deadline, "no transaction ends during a move")
            leaving = self.random.choice(self.replicas())
            others = ",".join(str(it.number) for it in self.source.nodes if it.number != leaving)
            line = f"topic move {MOVED} --to {others} --throttle {MOVE_BYTES_PER_SECOND}"
            mover = self.soak.spawn("move", self.source.insist, line)
            while mover.is_alive():
                self.wait(0.5)
                if self.is_copying() and self.freeze_in_transaction(nodes):
                    return mover

    def is_copying(self) -> bool:
        return all((it.container.volume / f"{MOVED}-0").exists() for it in self.source.nodes)

    def freeze_in_transaction(self, nodes: list[Node]) -> bool:
        if len(nodes) > 1:
            # A node that has the new log has applied `durable_topics`. This saves older records.
            for node in nodes:
                node.container.disk.sync()
        if not self.soak.ending_transaction.wait(2):
            return False
        time.sleep(self.random.uniform(0, MAX_DELAY_SECONDS))
        for node in nodes:
            node.freeze()
        if self.soak.ending_transaction.is_set() and self.is_copying():
            return True
        for node in nodes:
            node.resume()
        return False


def lose_page_caches(frozen: list[Node]) -> None:
    with contextlib.ExitStack() as locks:
        for node in frozen:
            locks.enter_context(node.container.disk.lock)
            node.container.disk.cut_off()
        for node in frozen:
            node.kill()
            node.container.disk.remount()
