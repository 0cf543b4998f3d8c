"""Rows of one node on a volume."""

import math
import time
from contextlib import ExitStack
from functools import partial

from . import library_loads, raw_loads
from .clusters import running
from .library_loads import Stream, Transactions
from .meter import Load, Trial, Values, Window


def throughput(trial: Trial) -> Values:
    cluster, transactions = trial.cluster, Transactions("throughput", 12, 1, producers=16)
    cluster.create_topic(transactions.topic, transactions.partitions)
    cluster.coordinator(transactions.topic, is_transactional=True)
    load = trial.start("transactions", partial(library_loads.transact, cluster, transactions))
    trial.warm_up(10)
    window = trial.measure(4)
    return {"transactions/s": window.rate(load), "median ms": window.quantile(load, 0.5)}


def transactions(trial: Trial) -> Values:
    """The transactions alone, then beside the slow partitions, and then those alone."""
    cluster = trial.cluster
    cluster.create_topic("paced", 4)
    cluster.coordinator("paced", is_transactional=True)
    paced = trial.start("transactions", partial(raw_loads.transact, cluster, "paced", 8, 80), 80)
    paced.favor()
    trial.warm_up(6, 5, [paced])
    trial.sleep(2)
    alone = measure_synced(trial, 5, paced)
    slow = start_slow_partitions(trial)
    paced.set_speed(1)
    trial.warm_up(3, 5, [slow])
    both = measure_synced(trial, 10, paced, slow)
    background = measure_synced(trial, 10, slow) if cluster.is_kafka else measure_apart(trial)

    values = {
        "alone: median ms": alone.quantile(paced, 0.5),
        "alone: p90 ms": alone.quantile(paced, 0.9),
        "both: p90 ms": both.quantile(paced, 0.9),
        "both ÷ alone: p90": both.quantile(paced, 0.9) / alone.quantile(paced, 0.9),
        **alone.device_values("alone: "),
        **background.device_values("slow partitions: "),
        **both.device_values("both: "),
    }
    for name, metric in (("requests", "device requests/s"), ("bytes", "device MB/s")):
        apart = values[f"alone: {metric}"] + values[f"slow partitions: {metric}"]
        values[f"both ÷ sum: {name}"] = values[f"both: {metric}"] / apart
    # The closing sync costs as much with and without transactions, and so lowers the ratio.
    rates = [it.unsynced_requests_per_second for it in (alone, background, both)]
    values["both ÷ sum: requests before the last sync"] = rates[2] / (sum(rates[:2]) or math.nan)
    return values | both.reached()


def measure_synced(trial: Trial, seconds: float, *loads: Load) -> Window:
    with trial.synced_window(loads) as window:
        trial.sleep(seconds)
    return window


def start_slow_partitions(trial: Trial) -> Load:
    cluster, partitions = trial.cluster, trial.options.slow_partitions
    cluster.note(f"creating {partitions:,} partitions")
    leaders = cluster.create_topic("slow", partitions)
    work = partial(raw_loads.produce, cluster, leaders, partitions, 20)
    load = trial.start("slow partitions", work, partitions)
    trial.await_loads()
    return load


def measure_apart(trial: Trial) -> Window:
    """Measures the slow partitions on a new node, whose journal has never served transactions."""
    with ExitStack() as cleanup:
        fresh = running(trial.options, trial.cluster.topology, trial.cluster.name)
        apart = Trial(cleanup, cleanup.enter_context(fresh))
        slow = start_slow_partitions(apart)
        apart.sleep(3)
        return measure_synced(apart, 10, slow)


def pause(trial: Trial) -> Values:
    cluster, stream = trial.cluster, Stream("paused", 4, 175, 25, 16_000)
    cluster.create_topic(stream.topic, stream.partitions)
    cluster.coordinator("paused")
    consumer = trial.start(
        "consumer", partial(library_loads.consume, cluster, "paused", "paused", {})
    )
    work = partial(library_loads.produce, cluster, stream)
    producer = trial.start("producer", work, stream.per_second)
    trial.await_loads()
    trial.await_catch_up(producer, consumer)
    with trial.window(2) as window:
        consumer.set_speed(0)
        # A longer window must not change the backlog.
        time.sleep(20 * min(trial.options.time, 1))
        consumer.set_speed(1)
        seconds = trial.await_catch_up(producer, consumer)
    return {
        "seconds to catch up": seconds,
        "produce p99 ms": window.quantile(producer, 0.99),
        "device read MB/s": window.device["read_bytes"] / 1e6 / window.seconds,
        **window.reached(),
    }
