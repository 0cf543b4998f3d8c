"""Has the releases fill clusters of five brokers, kills them, and packs their directories.

    make_fixtures.py MILENA_132BC03 MILENA_48073FED testing/nodes/fixtures

`testing/nodes/durability/upgrade.rs` opens the archives and expects what is written here.
The nemesis's upgrade rows leave the binaries in `target/upgrade`. Needs confluent-kafka and tar.
"""

import contextlib
import functools
import pathlib
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "harness"))
from archives import pack
from launcher import Cluster, scratch_directory, until

SETTINGS = {
    "transaction.state.log.num.partitions": 10,
    "group.initial.rebalance.delay.ms": 0,
    "min.insync.replicas": 2,
}
TIMEOUT_SECONDS = 120
# The hashes of about half are negative, so that 0.1.0 keeps them in other partitions.
GROUPS = [f"app-{number * 7919}-{number}" for number in range(40)]
# Two groups whose hashes are negative.
DELETED_GROUP = "my-group"
COPIER_GROUP = "orders"
# A transactional id that every release keeps in the same partition, and some that they do not.
COPIER = "payments"
ABANDONED = GROUPS


def start(cluster: Cluster, node: int) -> None:
    cluster.serve(node, {**cluster.quorum_settings(node, voters=[1, 2, 3]), **SETTINGS})


def wait_until_in_sync(cluster: Cluster) -> None:
    def is_in_sync(node: int) -> bool:
        cluster.check_alive()
        client = AdminClient({"bootstrap.servers": cluster.endpoint(node), "log_level": 0})
        try:
            metadata = client.list_topics(timeout=2)
        except KafkaException:
            return False
        partitions = [it for topic in metadata.topics.values() for it in topic.partitions.values()]
        is_replicated = all(
            it.leader >= 0 and len(it.isrs) == len(it.replicas) for it in partitions
        )
        return is_replicated and len(metadata.brokers) == len(cluster.ids)

    # Any one node may still have the metadata from before a restart.
    until("all brokers are in sync", lambda: all(map(is_in_sync, cluster.ids)), TIMEOUT_SECONDS)


def commit(cluster: Cluster, group: str, *offsets: int) -> None:
    """Commits these offsets of the input in turn, for a group without members."""

    def attempt(position: TopicPartition) -> bool:
        with contextlib.suppress(KafkaException):
            results = consumer.commit(offsets=[position], asynchronous=False)
            return not any(it.error for it in results or [])
        return False

    settings = {"bootstrap.servers": cluster.address(), "group.id": group, "log_level": 0}
    with contextlib.closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
        for position in (TopicPartition("input", 0, offset) for offset in offsets):
            until(f"{group} has committed", functools.partial(attempt, position), TIMEOUT_SECONDS)


def open_transaction(cluster: Cluster, name: str, topic: str, offset: int | None) -> Producer:
    """Writes a record, and an offset for the copier's group if there is one."""
    producer = Producer(
        {"bootstrap.servers": cluster.address(), "transactional.id": name, "log_level": 0}
    )
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    producer.produce(topic, name.encode())
    assert producer.flush(TIMEOUT_SECONDS) == 0
    if offset is not None:
        consumer = Consumer({"group.id": COPIER_GROUP, "log_level": 0})
        offsets, group = [TopicPartition("input", 0, offset)], consumer.consumer_group_metadata()
        producer.send_offsets_to_transaction(offsets, group, TIMEOUT_SECONDS)
    return producer


def fill(cluster: Cluster) -> list[Producer]:
    """Returns the producers of the open transactions, the copier's first."""
    for node in cluster.ids:
        start(cluster, node)
    wait_until_in_sync(cluster)
    for topic in ["input", "output", "abandoned"]:
        cluster.run(f"topic create {topic} -p 1 -r 3 -c retention.ms=-1")
    cluster.run("topic produce input", "".join(f"{number}\n" for number in range(10)))
    for number, group in enumerate(GROUPS):
        commit(cluster, group, 100 + number)
    commit(cluster, "billing", *range(1, 301))
    commit(cluster, DELETED_GROUP, 5)
    commit(cluster, COPIER_GROUP, 1)
    producers = [open_transaction(cluster, COPIER, "output", 2)]
    producers += [open_transaction(cluster, name, "abandoned", None) for name in ABANDONED]
    cluster.run("topic produce abandoned", "behind\n")
    return producers


def take_over(cluster: Cluster, program: str, copier: Producer) -> None:
    """What clients do after 0.2.0 has replaced 0.1.0."""
    cluster.binary = program
    for node in cluster.ids:
        cluster.nodes[node].stop()
        start(cluster, node)
        wait_until_in_sync(cluster)
    copier.commit_transaction(TIMEOUT_SECONDS)
    commit(cluster, "billing", *range(901, 1001))
    commit(cluster, DELETED_GROUP, 6)
    cluster.run(f"group delete {DELETED_GROUP}")
    # A coordinator without a replica of the id's old partition assigns a new producer id, and the
    # old transaction stays open for ever.
    for name in ABANDONED:
        settings = {"bootstrap.servers": cluster.address(), "transactional.id": name}
        Producer({**settings, "log_level": 0}).init_transactions(TIMEOUT_SECONDS)


def make(archive: pathlib.Path, first: str, second: str | None, has_share_groups: bool) -> None:
    with scratch_directory() as directory:
        with Cluster(first, directory, 5) as cluster:
            producers = fill(cluster)
            if second:
                take_over(cluster, second, producers[0])
            if has_share_groups:
                cluster.run("group config jobs --set share.auto.offset.reset=earliest")
                cluster.run("topic consume input --share jobs -c 4")
            wait_until_in_sync(cluster)
        pack(archive, directory, map(str, cluster.ids), "*.sock")


def main(first: str, second: str, directory: str) -> None:
    archives = pathlib.Path(directory)
    make(archives / "cluster-132bc03.tar.gz", first, None, has_share_groups=False)
    make(archives / "cluster-48073fed.tar.gz", second, None, has_share_groups=True)
    make(archives / "cluster-132bc03-then-48073fed.tar.gz", first, second, has_share_groups=False)


if __name__ == "__main__":
    main(*sys.argv[1:])
