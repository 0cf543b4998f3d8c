"""Works on the topic `jobs` as a member of the share group `workers`, until Ctrl-C."""

import signal
import sys
import threading
import traceback

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer


def work(job: Message) -> AcknowledgeType:
    try:
        text = (job.value() or b"").decode()
    except UnicodeDecodeError:
        return AcknowledgeType.REJECT
    print(f"{text} (attempt {job.delivery_count()})", flush=True)
    # This stands for a failure that a retry can fix, such as a timeout.
    if text == "flaky" and job.delivery_count() == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


def attempt(job: Message) -> AcknowledgeType:
    # A job with an error could not be read from its batch.
    if job.error():
        return AcknowledgeType.RELEASE
    try:
        return work(job)
    except Exception:
        traceback.print_exc()
        return AcknowledgeType.RELEASE


stopping = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stopping.set())

settings = {
    "bootstrap.servers": sys.argv[1],
    "group.id": "workers",
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": 1,
}
with ShareConsumer(settings) as worker:
    worker.subscribe(["jobs"])
    while not stopping.is_set():
        try:
            for job in worker.poll(1):
                worker.acknowledge(job, attempt(job))
            for error in worker.commit_sync().values():
                if error:
                    print(f"a job may run again: {error}", file=sys.stderr)
        except KafkaException as failure:
            if failure.args[0].fatal():
                raise
            print(failure, file=sys.stderr)
