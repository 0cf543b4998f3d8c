"""Has the releases fill clusters of five brokers, kills them, and packs their directories.

    make_fixtures.py MILENA_132BC03 MILENA_48073FED testing/nodes/fixtures

`testing/nodes/durability/upgrade.rs` opens the archives and expects what is written here.
`cargo xtask upgrade` leaves the binaries in `target/upgrade`. Needs confluent-kafka and tar.
"""

import pathlib
import subprocess
import sys
import tempfile

from confluent_kafka import Consumer, Producer, TopicPartition

from nodes import GROUPS, NODE_IDS, TIMEOUT_SECONDS, Cluster

SETTINGS = ["transaction.state.log.num.partitions=10"]
# Two groups whose hashes are negative.
DELETED_GROUP = "my-group"
COPIER_GROUP = "orders"
# A transactional id that every release keeps in the same partition, and some that they do not.
COPIER = "payments"
ABANDONED = GROUPS


def open_transaction(cluster: Cluster, name: str, topic: str, offset: int | None) -> Producer:
    """Writes a record, and an offset for the copier's group if there is one."""
    producer = Producer(
        {"bootstrap.servers": cluster.bootstrap, "transactional.id": name, "log_level": 0}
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


def fill(cluster: Cluster, program: str) -> list[Producer]:
    """Returns the producers of the open transactions, the copier's first."""
    cluster.start_all(program)
    for topic in ["input", "output", "abandoned"]:
        cluster.run(program, f"topic create {topic} -p 1 -r 3 -c retention.ms=-1")
    cluster.run(program, "topic produce input", "".join(f"{number}\n" for number in range(10)))
    for number, group in enumerate(GROUPS):
        cluster.commit(group, "input", 100 + number)
    cluster.commit("billing", "input", *range(1, 301))
    cluster.commit(DELETED_GROUP, "input", 5)
    cluster.commit(COPIER_GROUP, "input", 1)
    producers = [open_transaction(cluster, COPIER, "output", 2)]
    producers += [open_transaction(cluster, name, "abandoned", None) for name in ABANDONED]
    cluster.run(program, "topic produce abandoned", "behind\n")
    return producers


def take_over(cluster: Cluster, program: str, copier: Producer) -> None:
    """What clients do after 0.2.0 has replaced 0.1.0."""
    cluster.roll(program)
    copier.commit_transaction(TIMEOUT_SECONDS)
    cluster.commit("billing", "input", *range(901, 1001))
    cluster.commit(DELETED_GROUP, "input", 6)
    cluster.run(program, f"group delete {DELETED_GROUP}")
    # A coordinator without a replica of the id's old partition assigns a new producer id, and the
    # old transaction stays open for ever.
    for name in ABANDONED:
        settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": name}
        Producer({**settings, "log_level": 0}).init_transactions(TIMEOUT_SECONDS)


def pack(archive: pathlib.Path, first: str, second: str | None, has_share_groups: bool) -> None:
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(pathlib.Path(directory), SETTINGS)
        try:
            producers = fill(cluster, first)
            if second:
                take_over(cluster, second, producers[0])
            if has_share_groups:
                cluster.run(first, "group config jobs --set share.auto.offset.reset=earliest")
                cluster.run(first, "topic consume input --share jobs -c 4")
            cluster.wait_until_in_sync()
        finally:
            cluster.kill_all()
        # Sockets, and files that name the kernel of this machine, mean nothing on another.
        left_out = [
            "--exclude=*.sock",
            "--exclude=loss-witness",
            "--exclude=milena-tail-checkpoint",
        ]
        packing = ["--create", "--gzip", "--sparse", "--sort=name", "--owner=0", "--group=0"]
        nodes = ["-C", directory, *map(str, NODE_IDS)]
        subprocess.check_call(["tar", *packing, *left_out, "-f", str(archive), *nodes])


def main(first: str, second: str, directory: str) -> None:
    archives = pathlib.Path(directory)
    pack(archives / "cluster-132bc03.tar.gz", first, None, has_share_groups=False)
    pack(archives / "cluster-48073fed.tar.gz", second, None, has_share_groups=True)
    pack(archives / "cluster-132bc03-then-48073fed.tar.gz", first, second, has_share_groups=False)


if __name__ == "__main__":
    main(*sys.argv[1:])
