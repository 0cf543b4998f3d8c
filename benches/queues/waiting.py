"""The parts in which records wait for a backoff or a delay. They fail if one is early or lost."""

import time
from argparse import Namespace

from launcher import Node

from .rig import JavaLoad, milena, new_group

BACKOFF, DELAY = "milena.share.retry.backoff.ms", "milena.share.delivery.delay.ms"
NO_JITTER = "milena.share.retry.backoff.jitter=0"


def measure_lateness(options: Namespace, load: JavaLoad) -> None:
    rows = [("retry", 1, BACKOFF, 200), ("delay", 1, DELAY, 1000), ("failover", 3, BACKOFF, 30_000)]
    for row, nodes, setting, ms in rows:
        with milena(options.binary, nodes) as cluster:
            group = new_group(cluster, f"{setting}={ms}", NO_JITTER)
            load.fill(cluster, "jobs", records=int(row == "delay"))
            late = load.call(row, cluster, "jobs", group=group, records=1000, ms=ms)
            if row == "failover":
                (partition,) = cluster.query("topic describe jobs")[0]["partitions"]
                cluster.nodes[partition["leader"]].kill()
                late = load.result()
        late.sort()
        least, median, p99, most = (late[int(it * (len(late) - 1))] for it in (0, 0.5, 0.99, 1))
        print(
            f"lateness, {row}: {len(late):,} times; "
            f"ms late: least {least:.1f}, p50 {median:.1f}, p99 {p99:.1f}, most {most:.1f}"
        )


def measure_waiting(options: Namespace, load: JavaLoad) -> None:
    """Lets one of every few records wait, restarts the node, and then retries them all."""
    for row, every in [("contiguous", 1), ("scattered", 2)]:
        with milena(options.binary) as cluster:
            node, group = cluster.nodes[1], new_group(cluster, f"{BACKOFF}=3600000")
            work = {"group": group, "records": options.records * every, "every": every}
            began = time.monotonic()
            load.fill(cluster, "jobs", records=work["records"])
            began = report(f"{row}, written", node, began)
            load.call("defer", cluster, "jobs", **work)
            report(f"{row}, {options.records:,} released", node, began)
            node.kill()
            node.start()
            cluster.wait_until_healthy()
            cluster.run("topic produce jobs", "new\n")
            began = time.monotonic()
            load.call("resume", cluster, "jobs", **work)
            began = report(f"{row}, the first record after kill -9", node, began)
            cluster.run(f"group config {group} --set {BACKOFF}=0")
            load.result()
            report(f"{row}, all retried once", node, began)


def report(step: str, node: Node, began: float) -> float:
    """Prints a step's duration and the memory after it. Returns the time of its end."""
    now, peak = time.monotonic(), node.status_bytes("VmHWM")
    memory = f"{node.anonymous_bytes() >> 20} MiB (peak with files {peak >> 20})"
    print(f"waiting, {step}: {now - began:.1f} s, {memory}")
    return now
