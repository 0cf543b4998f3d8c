"""Five Java and five librdkafka writers race for each offset while leaders are killed.

--class-path has Kafka's jars and the class RacingWriters.
"""

import contextlib
import subprocess
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from ensemble import JAVA, Ensemble, argument_parser, check, running, until

TOPIC, HEADER = "ledger", "milena.expected.offset"
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
WINS_BETWEEN_KILLS = 30
FINISHED = threading.Event()
# The offset that each acknowledged value got, and that each rejected value expected.
WON: dict[str, int] = {}
LOST: dict[str, int] = {}


def append(producer: Producer, value: str, expected: int) -> None:
    outcomes = []
    producer.produce(
        TOPIC,
        # librdkafka sends a batch uncompressed unless compression makes it smaller.
        value.ljust(200),
        partition=0,
        headers={HEADER: str(expected)},
        on_delivery=lambda error, message: outcomes.append((error, message.offset())),
    )
    producer.flush()
    [(error, offset)] = outcomes
    if error is None:
        WON[value] = -1 if offset is None else offset
    elif error.code() == KafkaError.INVALID_RECORD:
        LOST[value] = expected
    else:
        raise KafkaException(error)


def race(settings: dict[str, str], codec: str) -> None:
    producer = Producer({**settings, "enable.idempotence": True, "compression.type": codec})
    attempt = 0
    while not FINISHED.wait(0.01):
        attempt += 1
        append(producer, f"librdkafka-{codec}-{attempt}", max(WON.copy().values(), default=-1) + 1)


def collect(lines: Iterable[str]) -> None:
    for outcome, value, offset in map(str.split, lines):
        (WON if outcome == "won" else LOST)[value] = int(offset)


def kill_leaders(ensemble: Ensemble, admin: AdminClient, kills: int) -> None:
    def leader_with_all_replicas() -> list[int]:
        with contextlib.suppress(KafkaException, KeyError):
            partition = admin.list_topics(TOPIC, 2).topics[TOPIC].partitions[0]
            return [partition.leader] if len(partition.isrs) == len(ensemble.servers) else []
        return []

    def wait_for_wins() -> None:
        target = len(WON) + WINS_BETWEEN_KILLS
        until("writers make progress", lambda: len(WON) >= target)

    for _ in range(kills):
        wait_for_wins()
        [leader] = until("all replicas are in sync", leader_with_all_replicas)
        ensemble.nodes[leader].kill()
        wait_for_wins()
        ensemble.nodes[leader].start()


def read_log(settings: dict[str, str]) -> list[tuple[str, int]]:
    """Returns each record's value and expected offset."""
    consumer = Consumer(
        {
            **settings,
            "group.id": "unused",
            "enable.partition.eof": True,
            "enable.auto.commit": False,
        }
    )
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    log, deadline = [], time.monotonic() + 60
    while time.monotonic() < deadline:
        if (message := consumer.poll(1)) is None:
            continue
        if error := message.error():
            assert error.code() == KafkaError._PARTITION_EOF, error
            break
        headers = dict(message.headers() or [])
        log.append(((message.value() or b"").decode().strip(), int(headers[HEADER] or -1)))
    consumer.close()
    return log


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--kills", type=int, default=6)
    arguments = parser.parse_args()
    with running(arguments) as ensemble, ThreadPoolExecutor(len(CODECS) + 1) as pool:
        settings = {"bootstrap.servers": ensemble.address(), "log_level": "0"}
        admin = AdminClient(dict(settings))
        config = {"milena.conditional.append": "required", "min.insync.replicas": "2"}
        admin.create_topics([NewTopic(TOPIC, 1, arguments.nodes, config=config)])[TOPIC].result()
        command = [*JAVA, "-cp", arguments.class_path, "RacingWriters", ensemble.address(), TOPIC]
        java = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert java.stdin and java.stdout
        tasks = [pool.submit(collect, java.stdout)]
        try:
            until("the Java writers have started", lambda: WON)
            tasks += [pool.submit(race, settings, codec) for codec in CODECS]
            kill_leaders(ensemble, admin, arguments.kills)
        finally:
            FINISHED.set()
            java.stdin.close()
        for task in tasks:
            task.result()
        check("the Java writers saw only acknowledgements and conflicts", 0, java.wait())
        log = read_log(settings)
    print(f"{arguments.kills} kills, {len(WON)} wins, {len(LOST)} conflicts")
    for name, values in (("wins", WON), ("conflicts", LOST)):
        check(
            f"both clients have {name}", {"java", "librdkafka"}, {it.split("-")[0] for it in values}
        )
    check("every record is at its expected offset", list(range(len(log))), [it for _, it in log])
    stored = {(value, offset) for offset, (value, _) in enumerate(log)}
    check("the log has exactly the acknowledged records", set(), stored ^ set(WON.items()))


if __name__ == "__main__":
    main()
