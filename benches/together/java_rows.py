"""Rows with the Java clients, most in the shapes of the OpenMessaging benchmark's workloads."""

from dataclasses import replace
from functools import partial

from . import java_loads
from .java_loads import Shape
from .meter import Load, Trial, Values

MESSAGING = Shape(
    "messaging",
    topics=1,
    partitions=16,
    per_second=20_000,
    value_bytes=1024,
    producer={"linger.ms": 1, "batch.size": 1 << 20, "max.in.flight.requests.per.connection": 1},
    consumer={"max.partition.fetch.bytes": 10 << 20},
)
KEYED = Shape("keyed", topics=1, partitions=1000, per_second=2000, value_bytes=460, has_keys=True)
WIDE = Shape("wide", topics=1, partitions=1000, per_second=0, value_bytes=460)
BACKLOG_SECONDS = 30
REPLICAS = 3


def start_producer(trial: Trial, shape: Shape) -> Load:
    cluster, topics = trial.cluster, shape.topic_names()
    # With one partition each, the topics take turns instead.
    first_leaders = range(len(topics)) if shape.partitions == 1 else [None] * len(topics)
    assignments = (cluster.assignment(shape.partitions, it) for it in first_leaders)
    cluster.create_topics(dict(zip(topics, assignments, strict=True)), {})
    cluster.leaders(topics)
    return trial.start("producer", partial(java_loads.produce, cluster, shape), shape.per_second)


def start_both(trial: Trial, shape: Shape) -> tuple[Load, Load]:
    trial.cluster.coordinator(shape.name)
    producer = start_producer(trial, shape)
    work = partial(java_loads.consume, trial.cluster, shape)
    return producer, trial.start("consumer", work, shape.per_second)


def finish(trial: Trial, shape: Shape) -> None:
    """Frees the disk and the page cache for the next row."""
    trial.stop_loads()
    trial.cluster.delete_topics(shape.topic_names())
    trial.cluster.await_quiet()


def steady(shape: Shape, warm_up_seconds: float, seconds: float, trial: Trial) -> Values:
    shape = replace(shape, per_second=shape.per_second * trial.options.rate)
    producer, consumer = start_both(trial, shape)
    trial.warm_up(warm_up_seconds)
    trial.await_catch_up(producer, consumer, 20)
    window = trial.measure(seconds)
    finish(trial, shape)
    return {
        "% of a core": 100 * window.cpu_seconds / window.seconds,
        "produce p99 ms": window.quantile(producer, 0.99),
        "end-to-end p99 ms": window.quantile(consumer, 0.99),
        "produce median ms": window.quantile(producer, 0.5),
        **window.reached(),
        **window.warmth(),
    }


def backlog(trial: Trial) -> Values:
    shape = replace(MESSAGING, name="backlog", per_second=MESSAGING.per_second * trial.options.rate)
    producer, consumer = start_both(trial, shape)
    trial.await_loads()
    consumer.set_speed(0)
    trial.sleep(BACKLOG_SECONDS)
    with trial.window(0) as window:
        consumer.set_speed(1)
        seconds = trial.await_catch_up(producer, consumer)
    finish(trial, shape)
    return {
        "seconds to catch up": seconds,
        "produce p99 ms": window.quantile(producer, 0.99),
        "MB from the device": window.device["read_bytes"] / 1e6,
    }


def keyed(trial: Trial) -> Values:
    producer, _ = start_both(trial, KEYED)
    trial.warm_up(15)
    with trial.synced_window([producer]) as window:
        trial.sleep(30)
    finish(trial, KEYED)
    replicated_bytes = window.rate(producer) * window.device_seconds * KEYED.value_bytes * REPLICAS
    return {
        "device bytes per byte": window.device["written_bytes"] / replicated_bytes,
        "CPU µs per record": 1e6 * window.cpu_per(producer),
        "produce p99 ms": window.quantile(producer, 0.99),
        **window.reached(),
    }


def wide(trial: Trial) -> Values:
    producer = start_producer(trial, WIDE)
    trial.warm_up(20)
    window = trial.measure(5)
    finish(trial, WIDE)
    return {
        "CPU µs per record": 1e6 * window.cpu_per(producer),
        "(records/s)": window.rate(producer),
    }
