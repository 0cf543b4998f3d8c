"""The rows in which a single node must keep responding."""

import fcntl
import os
import select
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

from launcher import until

from . import messages
from .client import Sample, Stream
from .clusters import Cluster, Milena
from .disks import Disk, check
from .report import Measurement
from .trial import Trial, Window

GOAL_MS = 50
# A broker counts a request when it ends, so a window outlasts its fault.
SETTLE_SECONDS = 0.5
VERSIONS = Stream("ApiVersions", 100, messages.VERSIONS_REQUEST)
DROPPED_LINES = "milena_log_lines_dropped"
TOPIC_CHANGES = 20


def partitions_on(disk: Disk, topic: str) -> list[int]:
    def find() -> list[int]:
        return sorted(int(it.name.rpartition("-")[2]) for it in disk.data.glob(f"{topic}-*"))

    return until(f"{topic} has a partition on {disk.path}", find, 10)


def pause_device(trial: Trial) -> None:
    """The device pauses twice for 4 s, while one log takes 5 MB/s."""
    cluster, disk, topic = trial.cluster, trial.cluster.disks[1][0], "paused"
    cluster.create_topic(topic, cluster.even_assignment(4))
    partition = partitions_on(disk, topic)[0]
    writer = Stream("Produce", 100, topic=topic, partition=partition, value_bytes=50_000)
    with trial.load([writer, VERSIONS], warm_up_seconds=3):
        if isinstance(cluster, Milena):
            buffered = cluster.total("milena_log_directory_buffered_bytes")
            trial.note(f"The write buffer held {buffered / 1e6:.1f} MB before the first pause.")
        with trial.window() as window:
            for _ in range(2):
                with disk.paused():
                    time.sleep(4)
                time.sleep(1)
    trial.note("A read of the device waited throughout each pause.")
    for stream in (writer, VERSIONS):
        trial.record_longest(stream.name, [window], GOAL_MS)


def freeze_one_disk(trial: Trial) -> None:
    """One of two data disks is frozen, with 4 and then 1,000 blocked writers."""
    cluster, (healthy, frozen), topic = trial.cluster, trial.cluster.disks[1], "two-disks"
    cluster.create_topic(topic, cluster.even_assignment(8))
    partition = partitions_on(healthy, topic)[0]
    streams = [
        Stream("Metadata", 100, messages.metadata_request(topic)),
        Stream("Heartbeat", 100, join_group_on(cluster, healthy)),
        Stream("Produce to the healthy disk", 100, topic=topic, partition=partition),
    ]
    trial.fill(topic, 1)
    with trial.load(streams):
        windows = {count: block_writers(trial, frozen, topic, count) for count in (4, 1000)}
    for count, window in windows.items():
        for stream in streams:
            trial.record_longest(stream.name, [window], GOAL_MS, f", {count:,} blocked writers")


def join_group_on(cluster: Cluster, disk: Disk) -> messages.Request:
    """Returns the heartbeat of a member whose group is stored on `disk`."""
    with cluster.connect(1) as connection:
        until("groups have a coordinator", lambda: connection.has_coordinator("any"), 30)
        # A name of one letter hashes to its code, and that of `d` selects partition 0.
        group = chr(ord("d") + partitions_on(disk, "__consumer_offsets")[0])
        return until("a member has joined", lambda: messages.join_group(connection, group), 30)


def block_writers(trial: Trial, disk: Disk, topic: str, count: int) -> Window:
    """Freezes a disk for 3 s. In the first of them, each writer sends a batch to it."""
    partitions, batch, poll = partitions_on(disk, topic), messages.batches(5000)[0], select.poll()
    with ExitStack() as stack:
        writers = [
            (stack.enter_context(trial.cluster.connect(1)), partitions[index % len(partitions)])
            for index in range(count)
        ]
        writers[-1][0].call(*messages.VERSIONS_REQUEST)
        with trial.window() as window:
            with disk.frozen():
                for connection, partition in writers:
                    request = messages.produce_request(topic, partition, batch)
                    connection.socket.sendall(messages.frame(request))
                    poll.register(connection.socket, select.POLLIN)
                    time.sleep(1 / count)
                time.sleep(2)
                blocked = count - len(poll.poll(0))
            time.sleep(SETTLE_SECONDS)
        for connection, partition in writers:
            response = connection.responses.read(int.from_bytes(connection.responses.read(4)))
            if response and (offset := messages.produced_offset(response)) is not None:
                trial.ledger.add(topic, partition, offset, batch)
    check(blocked > 0, "no writer was blocked")
    trial.note(f"{blocked:,} of {count:,} writers waited until the thaw.")
    return window


def block_standard_error(trial: Trial) -> None:
    """Standard error is a pipe that is not read, while topics are created."""
    cluster, topic = trial.cluster, "logged"
    assert isinstance(cluster, Milena), "Kafka's jars have no logger"
    cluster.create_topic(topic, [[1]])
    cluster.run("cluster loggers set root=debug --broker 1")
    writer = Stream("Produce", 100, topic=topic)
    with ThreadPoolExecutor() as pool, ExitStack() as fault:
        with trial.load([writer, VERSIONS]):
            with trial.window() as rest:
                create_topics(trial, "before")
            with trial.window() as window:
                fill_pipe(fault, cluster)
                changes = pool.submit(create_topics, trial, "during")
                if wait([changes], timeout=4).not_done:
                    fault.close()
                changes.result()
        flood = pool.submit(overflow_log_queue, cluster)
        wait([flood], timeout=15)
    trial.note("The pipe was full.")
    for stream in (writer, VERSIONS):
        trial.record_longest(stream.name, [window], GOAL_MS)
    usual_ms = trial.latency("CreateTopics", [rest]).max_ms
    trial.record_longest("CreateTopics", [window], usual_ms + GOAL_MS)
    trial.record(
        Measurement("Counted as dropped", flood.result(), "lines", 1, is_goal_minimum=True), []
    )


def fill_pipe(fault: ExitStack, cluster: Cluster) -> None:
    """Stops the reader of the node's output until `fault` is closed, and fills the pipe."""
    cluster.log_reader.freeze()
    fault.callback(cluster.log_reader.resume)
    os.waitid(os.P_PID, cluster.log_reader.process.pid, os.WSTOPPED)
    with cluster.nodes[1].log.open("wb", buffering=0) as pipe:
        os.set_blocking(pipe.fileno(), False)
        pipe.write(b"\n" * fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ))
        check(not pipe.write(b"\n" * select.PIPE_BUF), "the pipe is not full")


def create_topics(trial: Trial, prefix: str) -> None:
    for index in range(TOPIC_CHANGES):
        sample = Sample(time.monotonic())
        trial.cluster.create_topic(f"{prefix}-{index}", [[1]])
        sample.done_at = time.monotonic()
        trial.samples["CreateTopics"].append(sample)
        time.sleep(0.05)


def overflow_log_queue(cluster: Milena) -> float:
    """Opens connections, which are logged, until lines are dropped. Returns their number."""
    deadline = time.monotonic() + 10
    while not (dropped := cluster.total(DROPPED_LINES)) and time.monotonic() < deadline:
        for _ in range(500):
            cluster.call(1, messages.VERSIONS_REQUEST)
    return dropped
