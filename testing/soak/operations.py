"""What an operator does meanwhile: creates and deletes topics, and gives the balancer work."""

import itertools
from functools import partial

from .deployment import SOURCE_IDS, Cluster, CommandError
from .state import Soak, retry
from .streams import BALANCED

# An idle balancer plans every 30 s, and waits while a node is down.
AUTOMATIC_POLLS, AUTOMATIC_POLL_SECONDS = 30, 10


def churn_topics(soak: Soak, source: Cluster) -> None:
    """Whatever a deleted topic leaves behind shows as growth. The link does not copy these."""
    soak.progress("topics created and deleted", 0)
    for number in itertools.count():
        topic = f"churn-{number}"
        tiering = f"-c remote.storage.enable={'true' if number % 2 else 'false'}"
        source.insist(f"topic create {topic} -p 2 -r 3 --if-not-exists {tiering}")
        source.insist(f"topic produce {topic}", "record\n" * 100)
        is_last = soak.stopping.wait(soak.retention_seconds / 30)
        retry(f"delete {topic}", partial(delete_topic, source, topic), CommandError)
        soak.progress("topics created and deleted")
        if is_last:
            return


def delete_topic(source: Cluster, topic: str) -> None:
    source.run(f"topic delete {topic} --if-exists")


def unbalance(soak: Soak, source: Cluster) -> None:
    """Takes replicas off one node, and counts those that the balancer moves there.

    On its own, the balancer leaves a partition alone for an hour after an operator has undone its
    move. So it gets a new topic each time, and moves the one with checked records on request.
    """
    automatic, requested = "replicas balanced automatically", "replicas balanced on request"
    soak.count(automatic, 0)
    soak.count(requested, 0)
    random = soak.random("balancer")

    def empty(topic: str, node: int) -> None:
        others = ",".join(str(other) for other in SOURCE_IDS if other != node)
        source.insist(f"topic move {topic} --to {others}")

    def replicas_on(node: int, topics: str) -> int:
        described = source.query(f"topic describe {topics}")
        return sum(node in it["replicas"] for topic in described for it in topic["partitions"])

    for number in itertools.count():
        topic, node = f"churn-uneven-{number}", random.choice(SOURCE_IDS)
        # A loss in a power cut would fail health for as long as the topic exists.
        source.insist(f"topic create {topic} -p 6 -r 2 --if-not-exists -c flush.messages=1")
        source.insist(f"topic produce {topic}", "record\n" * 100)
        empty(topic, node)
        before = replicas_on(node, BALANCED)
        source.insist(f"cluster balance unpin {topic}")
        for _ in range(AUTOMATIC_POLLS):
            if soak.stopping.wait(AUTOMATIC_POLL_SECONDS):
                break
            if (moved := replicas_on(node, f"{topic} {BALANCED}") - before) > 0:
                soak.count(automatic, moved)
                break
        retry(f"delete {topic}", partial(delete_topic, source, topic), CommandError)
        if soak.stopping.is_set():
            return
        empty(BALANCED, node)
        source.insist(f"cluster balance unpin {BALANCED}")
        source.insist("cluster balance --yes")
        soak.count(requested, replicas_on(node, BALANCED))
        if soak.stopping.wait(soak.retention_seconds / 10):
            return
