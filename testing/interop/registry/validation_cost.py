"""The CPU time of a produced record, with and without validation against the registry.

One connection sends the same batch of Avro records again and again, with acks=all.
"""

import argparse
import itertools
import operator
import random
import statistics
import time
from collections.abc import Iterator

from kafka.record.default_records import DefaultRecordBatchBuilder
from mirror.protocol import Connection

from launcher import until

from .api import Api, avro_schema
from .cluster import Cluster, running
from .table import print_header, print_row, summary

MODES = {
    "none": "",
    "id": "--config confluent.value.schema.validation=true",
    "full": "--config milena.value.schema.validation=full",
}
CODECS = {"none": 0, "lz4": 3}
FIELDS = [f"field_{number}" for number in range(8)]
VALUE_BYTES = (64, 1024)
# Before compression: the default of the Java producer, and a batch of a tuned one.
BATCH_BYTES = (16 << 10, 256 << 10)
TURN_BYTES = 2 << 20
INVALID_RECORD = 87


def values(schema_id: int, size: int) -> Iterator[bytes]:
    """Yields values of about this size, which lz4 compresses about as well as prose."""
    chance = random.Random(size)
    words = [chance.randbytes(3).hex() for _ in range(100)]
    length = (size - 5) // len(FIELDS) - 1
    # Avro writes a length as a zigzag varint.
    prefix = bytes([length * 2] if length < 64 else [length * 2 & 0x7F | 0x80, length >> 6])
    while True:
        texts = (" ".join(chance.choices(words, k=length))[:length] for _ in FIELDS)
        yield b"\0" + schema_id.to_bytes(4) + b"".join(prefix + it.encode() for it in texts)


def record_batch(contents: list[bytes], codec: str) -> bytes:
    builder = DefaultRecordBatchBuilder(2, CODECS[codec], False, -1, -1, -1, 1 << 20)
    now = int(time.time() * 1000)
    for offset, value in enumerate(contents):
        builder.append(offset, now, None, value, [])
    return bytes(builder.build())


def require_validation(connection: Connection, topics: dict[str, str], valid: bytes) -> None:
    """Fails unless each mode rejects what it should, which shows that it is switched on."""
    unregistered, truncated = b"\0\x7f" + valid[2:], valid[:-1]
    for mode, value in [("id", unregistered), ("full", truncated)]:
        error = connection.produce_error(topics[mode], record_batch([value], "none"))
        assert error == INVALID_RECORD, f"validation `{mode}` returned {error} for a bad record"


def measure(
    cluster: Cluster, size: int, codec: str, batch_bytes: int, rounds: int
) -> dict[str, list[float]]:
    """Returns the nanoseconds per record of each mode and round."""
    node, api = cluster.nodes[1], Api(cluster.urls[0])
    topics = {mode: f"{mode}-{size}-{codec}-{batch_bytes}" for mode in MODES}
    for mode, topic in topics.items():
        cluster.run(f"topic create {topic} {MODES[mode]}")
        schema_id = api.register(f"{topic}-value", avro_schema(*FIELDS))
    contents = list(itertools.islice(values(schema_id, size), batch_bytes // size))
    batch, requests = record_batch(contents, codec), TURN_BYTES // batch_bytes
    connection = Connection(node.ports["PLAINTEXT"])
    until(
        "the topics accept valid records",
        lambda: not any(connection.produce_error(topic, batch) for topic in topics.values()),
    )
    require_validation(connection, topics, contents[0])

    def run_turn(topic: str) -> float:
        before = node.cpu_seconds()
        for _ in range(requests):
            error = connection.produce_error(topic, batch)
            assert not error, f"error {error} from {topic}"
        # The kernel accounts for a thread's time when the thread goes to sleep.
        time.sleep(0.001)
        return (node.cpu_seconds() - before) * 1e9 / (requests * len(contents))

    samples: dict[str, list[float]] = {mode: [] for mode in MODES}
    # Short turns in every order, so that noise and background work hit all modes alike.
    orders = list(itertools.permutations(MODES))
    for _ in range(1 + rounds):
        turns = [{mode: run_turn(topics[mode]) for mode in order} for order in orders]
        for mode in MODES:
            samples[mode].append(statistics.mean(turn[mode] for turn in turns))
    connection.close()
    # The first round warms up.
    return {mode: runs[1:] for mode, runs in samples.items()}


def report(arguments: argparse.Namespace) -> None:
    columns = ["Value bytes", "Codec", "Batch KiB", *MODES, "id adds", "full adds"]
    print_header("CPU of the broker, in ns per record, by validation", *columns)
    for size, codec, batch_bytes in itertools.product(VALUE_BYTES, CODECS, BATCH_BYTES):
        with running(arguments.binary, 1, "milena") as cluster:
            samples = measure(cluster, size, codec, batch_bytes, 3 * arguments.rounds)
        cells = [summary(runs, 1) for runs in samples.values()]
        ratios = [
            map(operator.truediv, samples[mode], samples["none"], strict=True)
            for mode in ("id", "full")
        ]
        added = [f"{statistics.median(each) - 1:+.0%}" for each in ratios]
        print_row(str(size), codec, str(batch_bytes >> 10), *cells, *added)
