"""A transactional producer of confluent-kafka goes on after kill -9 of its group's coordinator.

    coordinator_kill.py BOOTSTRAP PID1,PID2,PID3

The process ids are those of nodes 1, 2 and 3. From 2.10 on, librdkafka ends the thread of a broker
that a Metadata response omits, but keeps that broker in its cache of coordinators, and
`send_offsets_to_transaction` then waits for it for ever.
"""

import faulthandler
import os
import signal
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from check import comes, same

TOPIC = "coordinator-kill"
GROUP = "copiers"
TIMEOUT_SECONDS = 30
CLIENT = {"bootstrap.servers": sys.argv[1]}
PIDS = [int(pid) for pid in sys.argv[2].split(",")]


def commit(producer: Producer, consumer: Consumer, offset: int) -> None:
    """Commits a record for each partition and an offset in one transaction."""
    producer.begin_transaction()
    for partition in range(len(PIDS)):
        producer.produce(TOPIC, b"value", partition=partition)
    offsets = [TopicPartition(TOPIC, 0, offset)]
    group = consumer.consumer_group_metadata()
    producer.send_offsets_to_transaction(offsets, group, TIMEOUT_SECONDS)
    producer.commit_transaction(TIMEOUT_SECONDS)


def leaders(producer: Producer) -> set[int]:
    """The leaders of the topic, from a Metadata request of this producer."""
    # A request that is queued for the killed broker waits for the whole timeout.
    topic = producer.list_topics(TOPIC, 1).topics[TOPIC]
    return {partition.leader for partition in topic.partitions.values()}


def main() -> None:
    # The call that hangs ignores its own timeout.
    faulthandler.dump_traceback_later(2 * TIMEOUT_SECONDS, exit=True)
    nodes = set(range(1, len(PIDS) + 1))
    admin = AdminClient(dict(CLIENT))
    comes("all brokers are live", nodes, lambda: set(admin.list_topics(timeout=5).brokers))
    admin.create_topics([NewTopic(TOPIC, len(PIDS), len(PIDS))])[TOPIC].result()
    consumer = Consumer({**CLIENT, "group.id": GROUP})
    producer = Producer({**CLIENT, "transactional.id": "copier"})
    producer.init_transactions(TIMEOUT_SECONDS)
    comes("each broker leads a partition", nodes, lambda: leaders(producer))
    commit(producer, consumer, 1)

    coordinator = admin.describe_consumer_groups([GROUP])[GROUP].result().coordinator.id
    os.kill(PIDS[coordinator - 1], signal.SIGKILL)
    survivors = nodes - {coordinator}
    comes("the producer knows the new leaders", True, lambda: leaders(producer) <= survivors)
    for offset in (2, 3):
        commit(producer, consumer, offset)
    [committed] = consumer.committed([TopicPartition(TOPIC, 0)], TIMEOUT_SECONDS)
    same("offsets are committed after kill -9 of the group coordinator", 3, committed.offset)
    consumer.close()


if __name__ == "__main__":
    main()
