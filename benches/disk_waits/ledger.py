"""The acknowledged records of a row, and the check that the cluster still has them."""

from collections import defaultdict
from functools import partial

from launcher import until

from .clusters import Cluster
from .disks import check

# A broker sets the fields before the checksum.
CHECKSUM_POSITION = 17


class Ledger:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.unread: dict[tuple[str, int], dict[int, bytes]] = defaultdict(dict)

    def add(self, topic: str, partition: int, offset: int, batch: bytes) -> None:
        log = self.unread[topic, partition]
        check(offset not in log, f"offset {offset} of {topic}-{partition} was acknowledged twice")
        log[offset] = batch

    def verify(self) -> int:
        """Compares every batch with the one at its offset, and returns their number."""
        count = sum(map(len, self.unread.values()))
        for topic, partition in self.unread:
            what = f"{topic}-{partition} returns all acknowledged records"
            until(what, partial(self.read, topic, partition), 30)
        return count

    def read(self, topic: str, partition: int) -> bool:
        unread = self.unread[topic, partition]
        leader = self.cluster.partitions(topic)[partition].leader
        if leader not in self.cluster.ids:
            return False
        with self.cluster.connect(leader) as connection:
            while unread and (batches := connection.fetch(topic, partition, min(unread))):
                first = min(unread)
                for batch in batches:
                    if sent := unread.pop(batch.base_offset, None):
                        is_same = sent[CHECKSUM_POSITION:] == batch.data[CHECKSUM_POSITION:]
                        check(is_same, f"offset {batch.base_offset} of {topic}-{partition} differs")
                check(first not in unread, f"offset {first} of {topic}-{partition} is lost")
        return not unread
