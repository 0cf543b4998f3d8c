"""Topics whose logs are hard to copy."""

import json
import random

from launcher import Settings, check, until

from .brokers import ENDS_IN_GAP, Milena
from .protocol import encode_batch
from .source import Source, send

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
FAR_OFFSET = (1 << 31) + 5000
SCHEMA = '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}'
# Segments by base offset, with the offsets of their records. No client can produce these in the
# time of a test, but compaction and retention leave them.
PLANTED: dict[str, dict[int, list[int]]] = {
    "empty-at-a-million": {1_000_000: []},
    "wide-gap": {0: [0, 1, 2], FAR_OFFSET: [FAR_OFFSET, FAR_OFFSET + 1]},
    ENDS_IN_GAP: {0: [0, 1, 5], 100: []},
}


def tier_settings(source: Source) -> Settings:
    """Enables the plug-in of Kafka's own tests, which stores segments in a directory."""
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage."
        "LocalTieredStorage",
        "rsm.config.dir": source.directory / "bucket",
        "remote.log.manager.task.interval.ms": 500,
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    }


def plant_logs(source: Source, logs: dict[str, dict[int, bytes]], config: Settings) -> None:
    """Creates topics on broker 2, and replaces their segments while it is stopped."""
    for topic in logs:
        source.create_topic(topic, config, replicas=[[2]])
    source.nodes[2].stop()
    for topic, segments in logs.items():
        directory = source.directory / "2" / f"{topic}-0"
        for file in directory.glob("0*"):
            file.unlink()
        for base_offset, content in segments.items():
            (directory / f"{base_offset:020}.log").write_bytes(content)
    source.nodes[2].start()
    source.wait_for_broker(2)


def create_shapes(source: Source) -> list[str]:
    """Creates the topics, which have one partition each, and returns their names."""
    logs = {
        topic: {
            base: b"".join(encode_batch(b"planted", offset) for offset in offsets)
            for base, offsets in segments.items()
        }
        for topic, segments in PLANTED.items()
    }
    plant_logs(source, logs, {"cleanup.policy": "compact", "min.compaction.lag.ms": 86_400_000})
    ranges = [source.read_log(topic)[:2] for topic in PLANTED]
    expected = [(1_000_000, 1_000_000), (0, FAR_OFFSET + 2), (0, 100)]
    check("Kafka serves the planted logs", expected, ranges)

    source.create_topic("codecs")
    for codec in CODECS:
        source.write("codecs", [codec * 50] * 100, {"compression.type": codec, "linger.ms": 100})
    codecs = {batch.codec for batch in source.read_log("codecs")[2]}
    check("Kafka has batches of each codec", set(range(len(CODECS))), codecs)

    source.create_topic("append-time", {"message.timestamp.type": "LogAppendTime"})
    source.write("append-time", range(100))

    source.create_topic("starts-in-a-batch")
    source.write("starts-in-a-batch", range(100), {"linger.ms": 500})
    source.run("topic trim starts-in-a-batch --before 37 --yes")
    start, _, batches = source.read_log("starts-in-a-batch")
    check("a log starts inside a batch", True, batches[0].base_offset < start)

    create_compacted(source)
    create_transactional(source)
    create_schemas(source)
    names = [*PLANTED, "codecs", "append-time", "starts-in-a-batch"]
    names += ["compacted", "transactional", "_schemas"]
    if source.version != "2.8":
        create_tiered(source)
        names.append("tiered")
    return names


def create_compacted(source: Source) -> None:
    config = {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0}
    source.create_topic("compacted", config)
    producer = source.producer({"batch.num.messages": 7})
    send(producer, "compacted", ((f"key-{n % 40}", n if n % 9 else None) for n in range(500)))

    def is_compacted() -> bool:
        send(producer, "compacted", [("roll", "the segment")])
        return sum(batch.record_count for batch in source.read_log("compacted")[2]) < 200

    until("Kafka has compacted a topic", is_compacted, pause=0.5)
    # Both sides compact on their own, so only a log at rest has equal batches.
    source.run("topic alter compacted --set min.compaction.lag.ms=86400000 --yes")


def create_transactional(source: Source) -> None:
    source.create_topic("transactional")
    producers = [source.producer({"transactional.id": f"shape-{n}"}) for n in range(2)]
    for producer in producers:
        producer.init_transactions(90)
    for number in range(6):
        for index, producer in enumerate(producers):
            producer.begin_transaction()
            send(producer, "transactional", [(None, f"{number}-{index}")] * 3)
        producers[number % 2].abort_transaction(60)
        producers[1 - number % 2].commit_transaction(60)


def create_schemas(source: Source) -> None:
    source.create_topic("_schemas", {"cleanup.policy": "compact"})
    version = {"subject": "orders-value", "version": 1}
    key = {"keytype": "SCHEMA", **version, "magic": 1}
    value = {**version, "id": 41, "schema": SCHEMA, "deleted": False}
    send(source.producer(), "_schemas", [(json.dumps(key), json.dumps(value))])


def create_tiered(source: Source) -> None:
    config = {"remote.storage.enable": "true", "segment.bytes": 1 << 20, "local.retention.ms": 1}
    source.create_topic("tiered", config, replicas=[[1]])
    source.write("tiered", (random.randbytes(5000).hex() for _ in range(350)))
    first_segment = source.directory / "1" / "tiered-0" / f"{0:020}.log"
    until("Kafka has the first segment only in its remote tier", lambda: not first_segment.exists())


def check_shapes(source: Source, destination: Milena, topics: list[str]) -> None:
    """Compares the bytes of all batches, and the first and end offsets."""
    for topic in topics:
        start, end, batches = source.read_log(topic)
        copy_start, copy_end, copies = destination.read_log(topic)
        check(f"{topic} has the same batches", batches, copies)
        # A mirror learns of a gap's end from the next record, or at the promotion.
        if topic == ENDS_IN_GAP and copy_end == batches[-1].end_offset:
            copy_end = end
        check(f"{topic} has the same offsets", (start, end), (copy_start, copy_end))
    schema = destination.run("schema get orders-value --json")
    check("the registry has the source's schema", True, "Order" in schema and "41" in schema)
