"""Rows of one node whose disk does not matter: CPU time, and requests beside a long one."""

import statistics
from bisect import bisect_left
from functools import partial

from disk_waits.messages import VERSIONS_REQUEST

from . import library_loads, raw_loads, security, wire
from .clusters import Cluster
from .library_loads import Stream
from .meter import Trial, Values
from .raw_loads import Member


def idle_groups(trial: Trial) -> Values:
    cluster, groups = trial.cluster, trial.options.scaled(300)
    cluster.create_topic("idle", 3)
    members = [Member(cluster, f"idle-{it // 3}", "idle") for it in range(3 * groups)]
    load = trial.start("heartbeats", partial(raw_loads.idle, members))
    trial.warm_up(8, 20 / max(trial.options.scale, 1), [load])
    window = trial.measure(10, settle_seconds=5)
    return {
        "% of a core": 100 * window.cpu_seconds / window.seconds,
        "(heartbeats/s)": window.rate(load),
        **window.warmth(),
    }


def waiting_fetches(trial: Trial) -> Values:
    # Kafka's cost of a record grows with the groups.
    cluster, rate = trial.cluster, 500 / max(trial.options.scale / 2, 1)
    leaders = cluster.create_topic("waiting", 200)
    cluster.coordinator("waiting")
    for number in range(trial.options.scaled(3)):
        group, settings = f"waiting-{number}", {"fetch.min.bytes": 1 << 20}
        trial.start(group, partial(library_loads.consume, cluster, "waiting", group, settings))
    producer = trial.start("producer", partial(raw_loads.produce, cluster, leaders, rate, 1), rate)
    trial.warm_up(8, 8, [producer])
    window = trial.measure(4)
    return (
        {"CPU µs per record": 1e6 * window.cpu_per(producer)} | window.reached() | window.warmth()
    )


def commits(trial: Trial) -> Values:
    cluster, rate = trial.cluster, 200
    cluster.create_topic("committed", 50)
    groups = trial.options.scaled(20)
    members = [Member(cluster, f"committed-{it}", "committed") for it in range(groups)]
    load = trial.start("commits", partial(raw_loads.commit, members, 50, rate), rate)
    trial.warm_up(8, 8, [load])
    window = trial.measure(4)
    return {"CPU µs per commit": 1e6 * window.cpu_per(load)} | window.reached() | window.warmth()


def zstd(trial: Trial) -> Values:
    cluster = trial.cluster
    stream = Stream("zstd", 4, 100, 200, 460, settings={"compression.type": "zstd"})
    cluster.create_topic(stream.topic, stream.partitions)
    load = trial.start(
        "producer", partial(library_loads.produce, cluster, stream), stream.per_second
    )
    trial.warm_up(6, 3, [load])
    window = trial.measure(4)
    return {"CPU µs per record": 1e6 * window.cpu_per(load)} | window.reached() | window.warmth()


def tls(trial: Trial) -> Values:
    cluster, stream = trial.cluster, Stream("tls", 4, 100, 25, 4000)
    cluster.create_acls(security.acls("tls", trial.options.scaled(2000)))
    cluster.create_topic(stream.topic, stream.partitions)
    cluster.coordinator("tls")
    work = partial(library_loads.produce, cluster, stream)
    producer = trial.start("producer", work, stream.per_second)
    read = partial(library_loads.consume, cluster, "tls")
    groups = [f"tls-{it}" for it in range(5)]
    consumers = [trial.start(it, partial(read, it, {}), stream.per_second) for it in groups]
    trial.warm_up(15)
    for consumer in consumers:
        trial.await_catch_up(producer, consumer, 10)
    window = trial.measure(4)
    gibibytes = sum(window.counts.values()) * stream.value_bytes / 2**30
    return {"CPU-s/GiB": window.cpu_seconds / gibibytes} | window.reached() | window.warmth()


def listing(trial: Trial) -> Values:
    cluster, rate = trial.cluster, 500
    create_listed_topics(cluster, trial.options.scaled(5000))
    leaders = cluster.create_topic("beside", 1)
    producer = trial.start("producer", partial(raw_loads.produce, cluster, leaders, rate, 1), rate)
    producer.favor()
    lister = trial.start("listings", partial(raw_loads.repeat, cluster, wire.ALL_TOPICS_REQUEST, 5))
    trial.warm_up(8, 8, [producer, lister])
    window = trial.measure(5)
    return {
        "produce p99 ms": window.quantile(producer, 0.99),
        "listing: median ms": window.quantile(lister, 0.5),
        "(listings/s)": window.rate(lister),
        **window.reached(),
        **window.warmth(),
    }


def probe(trial: Trial) -> Values:
    cluster = trial.cluster
    create_listed_topics(cluster, trial.options.scaled(10_000))
    prober = trial.start("probe", partial(raw_loads.repeat, cluster, VERSIONS_REQUEST, 1000))
    prober.favor()
    lister = trial.start("listings", partial(raw_loads.repeat, cluster, wire.ALL_TOPICS_REQUEST, 4))
    trial.warm_up(3, 4, [prober, lister])
    window = trial.measure(4)
    probes, waits = prober.stop(), []
    for began_at, ms in lister.stop():
        # The probe before a listing may be the one that waits for it.
        first = max(bisect_left(probes, (began_at,)) - 1, 0)
        during = probes[first : bisect_left(probes, (began_at + ms / 1000,))]
        if window.began_at <= began_at < window.began_at + window.seconds and during:
            waits.append(max(wait for _, wait in during))
    return {
        "longest wait in a listing: median ms": statistics.median(waits),
        "longest wait ms": max(waits),
        "listing: median ms": window.quantile(lister, 0.5),
    }


def create_listed_topics(cluster: Cluster, count: int) -> None:
    """Keeps those of an earlier row."""
    cluster.note(f"creating {count:,} topics")
    topics = [f"listed-topic-{it}" for it in range(count)]
    cluster.create_topics(dict.fromkeys(topics, cluster.assignment(1)), {})
    cluster.leaders(topics[:: -max(count // 100, 1)])
    cluster.await_quiet()
