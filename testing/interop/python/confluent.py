#!/usr/bin/env python3
"""confluent-kafka (librdkafka): producer, consumer with assigned partitions and in groups,
transactions, AdminClient.

Argument: the broker.
"""

import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from functools import partial

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_END,
    OFFSET_INVALID,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourceType,
)

import check

SERVER = sys.argv[1]


def is_code(code: int) -> Callable[[Exception], bool]:
    return lambda raised: isinstance(raised, KafkaException) and raised.args[0].code() == code


def done[Key, Result](futures: Mapping[Key, Future[Result]]) -> Result:
    """The result of the only future of an answer."""
    (future,) = futures.values()
    return future.result(20)


def consumer(**settings: object) -> Consumer:
    # librdkafka wants a group's name even where there is no group.
    return Consumer(
        {
            "bootstrap.servers": SERVER,
            "group.id": "none",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            **settings,
        }
    )


def receive(readers: list[Consumer], count: int) -> list[Message]:
    """Polls the readers until they have this many records together, or the time is up."""
    found: list[Message] = []
    deadline = time.monotonic() + 30
    while len(found) < count and time.monotonic() < deadline:
        for reader in readers:
            message = reader.poll(0.05)
            if message is not None and message.error() is None:
                found.append(message)
    return found


def read(partition: TopicPartition, count: int, **settings: object) -> list[Message]:
    """Records from a place on."""
    reader = consumer(**settings)
    reader.assign([partition])
    found = receive([reader], count)
    reader.close()
    return found


def produce(topic: str, values: list[bytes], **settings: object) -> list[int | None]:
    """Sends values to partition 0 and gives their offsets."""
    offsets = []

    def delivered(error: KafkaError | None, message: Message) -> None:
        if error is not None:
            raise KafkaException(error)
        offsets.append(message.offset())

    producer = Producer({"bootstrap.servers": SERVER, "linger.ms": 5, **settings})
    for value in values:
        producer.produce(topic, value, partition=0, on_delivery=delivered)
    check.same(f"nothing of {topic} stays in flight", 0, producer.flush(30))
    return offsets


def topics(admin: AdminClient) -> None:
    done(admin.create_topics([NewTopic("rd", 2, check.COPIES, config={"retention.ms": "900000"})]))
    check.comes(
        "a topic is created", 2, lambda: len(admin.list_topics(timeout=10).topics["rd"].partitions)
    )
    check.fails(
        "it exists",
        is_code(KafkaError.TOPIC_ALREADY_EXISTS),
        lambda: done(admin.create_topics([NewTopic("rd", 2, check.COPIES)])),
    )
    check.fails(
        "an unknown configuration",
        is_code(KafkaError.INVALID_CONFIG),
        lambda: done(admin.create_topics([NewTopic("refused", 1, 1, config={"no.such": "1"})])),
    )
    done(admin.create_partitions([NewPartitions("rd", 3)]))
    check.comes(
        "it grows", 3, lambda: len(done(admin.describe_topics(TopicCollection(["rd"]))).partitions)
    )
    check.fails(
        "it does not shrink",
        is_code(KafkaError.INVALID_PARTITIONS),
        lambda: done(admin.create_partitions([NewPartitions("rd", 2)])),
    )


def configs(admin: AdminClient) -> None:
    resource = ConfigResource(
        ResourceType.TOPIC,
        "rd",
        incremental_configs=[
            ConfigEntry("max.message.bytes", "77777", incremental_operation=AlterConfigOpType.SET)
        ],
    )
    done(admin.incremental_alter_configs([resource]))
    found = done(admin.describe_configs([ConfigResource(ResourceType.TOPIC, "rd")]))
    check.same(
        "a configuration is set, another kept",
        ("77777", "900000"),
        (found["max.message.bytes"].value, found["retention.ms"].value),
    )
    wrong = ConfigResource(
        ResourceType.TOPIC,
        "rd",
        incremental_configs=[
            ConfigEntry("retention.ms", "soon", incremental_operation=AlterConfigOpType.SET)
        ],
    )
    check.fails(
        "a wrong value",
        is_code(KafkaError.INVALID_CONFIG),
        lambda: done(admin.incremental_alter_configs([wrong])),
    )
    old = ConfigResource(ResourceType.TOPIC, "rd", set_config={"retention.ms": "5000"})
    done(admin.alter_configs([old]))
    found = done(admin.describe_configs([ConfigResource(ResourceType.TOPIC, "rd")]))
    check.same(
        "AlterConfigs replaces all of them",
        ("1048588", "5000"),
        (found["max.message.bytes"].value, found["retention.ms"].value),
    )


def records() -> None:
    values = [f"number {number}".encode() for number in range(3000)]
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"]:
        topic = f"rd-{codec}"
        offsets = produce(topic, values, **{"compression.type": codec, "enable.idempotence": True})
        check.same(f"offsets through {codec}, idempotent", list(range(3000)), offsets)
        found = read(TopicPartition(topic, 0, OFFSET_BEGINNING), 3000)
        check.same(f"values through {codec}", values, [message.value() for message in found])
    for acks in ["0", "1", "all"]:
        produce(f"rd-acks-{acks}", values[:100], acks=acks)
        found = read(TopicPartition(f"rd-acks-{acks}", 0, OFFSET_BEGINNING), 100)
        check.same(f"values with acks={acks}", values[:100], [m.value() for m in found])
    producer = Producer({"bootstrap.servers": SERVER})
    producer.produce(
        "rd",
        None,
        key="k",
        partition=1,
        timestamp=1234,
        headers=[("a", b"1"), ("a", None), ("b", b"")],
    )
    producer.flush(10)
    message = read(TopicPartition("rd", 1, OFFSET_BEGINNING), 1)[0]
    check.same(
        "key, no value, headers and timestamp",
        (b"k", None, [("a", b"1"), ("a", None), ("b", b"")], 1234),
        (message.key(), message.value(), message.headers(), message.timestamp()[1]),
    )


def places() -> None:
    reader = consumer()
    partition = TopicPartition("rd-zstd", 0)
    check.same("beginning and end", (0, 3000), reader.get_watermark_offsets(partition, timeout=10))
    first = read(TopicPartition("rd-zstd", 0, OFFSET_BEGINNING), 1)[0].timestamp()[1]
    found = reader.offsets_for_times([TopicPartition("rd-zstd", 0, first)], timeout=10)
    check.same("an offset for a time", 0, found[0].offset)
    found = reader.offsets_for_times([TopicPartition("rd-zstd", 0, first + 10**9)], timeout=10)
    check.same("no offset for the future", OFFSET_END, found[0].offset)
    reader.close()
    tail = read(TopicPartition("rd-zstd", 0, 2990), 10, **{"isolation.level": "read_committed"})
    check.same("from an offset on", list(range(2990, 3000)), [m.offset() for m in tail])
    reader = consumer(**{"auto.offset.reset": "error"})
    reader.assign([TopicPartition("rd-zstd", 0, 4000)])
    message = reader.poll(20)
    error = None if message is None else message.error()
    code = None if error is None else error.code()
    check.same("an offset out of range", KafkaError._AUTO_OFFSET_RESET, code)
    reader.close()


def offsets(admin: AdminClient) -> None:
    partition = TopicPartition("rd-lz4", 0)
    for name, spec, expected in [
        ("earliest", OffsetSpec.earliest(), 0),
        ("latest", OffsetSpec.latest(), 3000),
    ]:
        for level in [IsolationLevel.READ_UNCOMMITTED, IsolationLevel.READ_COMMITTED]:
            found = done(admin.list_offsets({partition: spec}, isolation_level=level))
            check.same(f"the {name} offset, {level.name}", expected, found.offset)
    found = done(admin.list_offsets({partition: OffsetSpec.max_timestamp()}))
    check.same("the offset of the largest timestamp is in the log", True, 0 <= found.offset < 3000)
    found = done(admin.delete_records([TopicPartition("rd-lz4", 0, 1000)]))
    check.same("records are deleted", 1000, found.low_watermark)
    check.same(
        "reading begins behind them",
        1000,
        read(TopicPartition("rd-lz4", 0, OFFSET_BEGINNING), 1)[0].offset(),
    )


def settled(members: list[Consumer], expected: list[int]) -> list[Message]:
    """Polls the members until they have so many partitions each; gives the records that came."""
    found: list[Message] = []
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        if [len(member.assignment()) for member in members] == expected:
            return found
        for member in members:
            message = member.poll(0.05)
            if message is not None and message.error() is None:
                found.append(message)
    sys.exit(
        f"failed: {expected} partitions were not given: "
        f"{[member.assignment() for member in members]}"
    )


def delete_group(admin: AdminClient, group: str) -> object:
    return done(admin.delete_consumer_groups([group]))


def write_shared(value: bytes) -> None:
    producer = Producer({"bootstrap.servers": SERVER})
    for partition in range(4):
        producer.produce("rd-shared", value, partition=partition)
    producer.flush(30)


def check_shared(name: str, members: list[Consumer], value: bytes) -> None:
    """The members' next records must be this value, once from each partition."""
    found = {message.partition(): message.value() for message in receive(members, 4)}
    check.same(name, dict.fromkeys(range(4), value), found)


def groups(admin: AdminClient) -> None:
    done(admin.create_topics([NewTopic("rd-shared", 4, check.COPIES)]))
    check.comes(
        "a topic is there",
        4,
        lambda: len(admin.list_topics(timeout=10).topics["rd-shared"].partitions),
    )
    for protocol, end in [("classic", 0), ("consumer", 2)]:
        group = f"rd-{protocol}"
        settings = {
            "group.id": group,
            "group.protocol": protocol,
            "enable.partition.eof": False,
            "auto.offset.reset": "earliest",
        }
        first, second = consumer(**settings), consumer(**settings)
        # Without committed offsets, librdkafka may look up the start again after a rebalance, and
        # then reads records twice.
        ends = [TopicPartition("rd-shared", partition, end) for partition in range(4)]
        first.commit(offsets=ends, asynchronous=False)
        first.subscribe(["rd-shared"])
        settled([first], [4])
        second.subscribe(["rd-shared"])
        settled([first, second], [2, 2])
        write_shared(b"committed")
        check_shared(f"two members of a {protocol} group share", [first, second], b"committed")
        first.commit(asynchronous=False)
        second.commit(asynchronous=False)
        check.same(f"a {protocol} group commits", end + 1, first.committed(ends, 10)[0].offset)
        second.close()
        check.same(f"a {protocol} group repeats no committed record", [], settled([first], [4]))
        write_shared(b"uncommitted")
        check_shared(f"one of a {protocol} group takes over", [first], b"uncommitted")
        description = admin.describe_consumer_groups([group])[group].result(10)
        check.same(
            f"a {protocol} group is described",
            ("STABLE", 1, 4),
            (
                description.state.name,
                len(description.members),
                len(description.members[0].assignment.topic_partitions),
            ),
        )
        first.close()
        third = consumer(**settings)
        third.subscribe(["rd-shared"])
        check_shared(f"a {protocol} group resumes at its offsets", [third], b"uncommitted")
        third.close()
        check.comes(f"a {protocol} group is deleted", None, partial(delete_group, admin, group))


def transactions() -> None:
    settings = {"isolation.level": "read_committed"}
    producer = Producer({"bootstrap.servers": SERVER, "transactional.id": "rd"})
    producer.init_transactions(30)
    reader = consumer(**{"group.id": "rd-copy", "auto.offset.reset": "earliest"})
    reader.subscribe(["rd-none"])
    settled([reader], [1])
    place = TopicPartition("rd-none", 0, 100)
    outcomes = [(producer.abort_transaction, OFFSET_INVALID), (producer.commit_transaction, 100)]
    for outcome, expected in outcomes:
        producer.begin_transaction()
        for number in range(10):
            producer.produce("rd-copied", f"{outcome.__name__} {number}", partition=0)
        producer.send_offsets_to_transaction([place], reader.consumer_group_metadata(), 30)
        # An abort would discard unsent records.
        producer.flush(30)
        outcome(30)
        offset = reader.committed([place], 30)[0].offset
        check.same(f"the group's offset after {outcome.__name__}", expected, offset)
    start = TopicPartition("rd-copied", 0, OFFSET_BEGINNING)
    found = read(start, 20, **{"isolation.level": "read_uncommitted"})
    check.same("read_uncommitted includes aborted records", 20, len(found))
    younger = Producer({"bootstrap.servers": SERVER, "transactional.id": "rd"})
    producer.begin_transaction()
    producer.produce("rd-copied", "late", partition=0)
    producer.flush(10)
    younger.init_transactions(30)
    check.fails(
        "an older producer is fenced",
        is_code(KafkaError._FENCED),
        lambda: producer.commit_transaction(30),
    )
    younger.begin_transaction()
    younger.produce("rd-copied", "next", partition=0)
    younger.commit_transaction(30)
    check.same(
        "what is committed is read",
        [*(f"commit_transaction {number}".encode() for number in range(10)), b"next"],
        [message.value() for message in read(start, 11, **settings)],
    )
    reader.close()


def main() -> None:
    admin = AdminClient({"bootstrap.servers": SERVER})
    topics(admin)
    configs(admin)
    records()
    places()
    offsets(admin)
    groups(admin)
    transactions()
    cluster = admin.describe_cluster().result(10)
    found = [node.id for node in cluster.nodes]
    check.same("all brokers are there", check.COPIES, len(found))
    check.same("the controller is one of them", True, cluster.controller.id in found)
    done(admin.delete_topics(["rd"]))
    check.comes("a topic is deleted", False, lambda: "rd" in admin.list_topics(timeout=10).topics)
    check.fails(
        "what is not there is not deleted",
        is_code(KafkaError.UNKNOWN_TOPIC_OR_PART),
        lambda: done(admin.delete_topics(["rd"])),
    )


if __name__ == "__main__":
    main()
