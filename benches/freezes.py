"""Measures how long `acks=all` writes stall when one of three nodes gets SIGSTOP.

The cluster has default settings and one partition led by each node. A pause lasts from the signal
to the first acknowledgement. The writer sends nothing to the frozen node: a client with a request
in flight there waits for its own timeout.
"""

import argparse
import itertools
import math
import sys
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

sys.path += (f"{Path(__file__).resolve().parents[1]}/testing/{it}" for it in ("harness", "interop"))
from disk_waits import messages
from mirror.protocol import Connection, encode_batch

from launcher import Cluster, scratch_directory, until

ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


def connect(cluster: Cluster, node: int) -> closing[Connection]:
    return closing(Connection(cluster.ports[node]["PLAINTEXT"]))


def await_write(cluster: Cluster, topic: str, partition: int, frozen: int = 0) -> float:
    """Returns the time of the first acknowledgement by a leader that is not frozen."""

    def write() -> bool:
        response = survivor.call(*messages.metadata_request(topic))
        found = messages.decode_metadata(response)[1].get(partition)
        if not found or found.leader == frozen or found.leader not in cluster.ids:
            return False
        with connect(cluster, found.leader) as leader:
            return bool(leader.produce(topic, [partition], encode_batch(b"value")))

    with connect(cluster, frozen % 3 + 1) as survivor:
        until(f"{topic}-{partition} accepts a write", write, 60, 0.01)
    return time.monotonic()


def freeze_once(cluster: Cluster, turn: int) -> dict[str, float]:
    """Returns the pauses by the frozen node's role. Every second turn hits the controller."""
    topic = f"freeze-{turn}"
    # A node that has not caught up after its freeze would not start in the ISR.
    cluster.wait_until_healthy()
    with connect(cluster, 1) as connection:
        request = messages.create_request(topic, ASSIGNMENT, {})
        until(f"{topic} exists", lambda: not messages.topic_error(connection.call(*request)))
    for partition in range(3):
        await_write(cluster, topic, partition)
    controller = cluster.query("cluster info")["controller_id"]
    frozen = (controller - 1 + (0, 1, 0, 2)[turn % 4]) % 3 + 1
    # Spreads the freezes over the 500 ms between two fetches of the metadata log.
    time.sleep(turn * 193 % 500 / 1000)
    cluster.nodes[frozen].freeze()
    frozen_at, write = time.monotonic(), partial(await_write, cluster, topic, frozen=frozen)
    with ThreadPoolExecutor() as pool:
        led, followed = pool.map(write, [frozen - 1, frozen % 3])
    cluster.nodes[frozen].resume()
    also = " and controller" * (frozen == controller)
    return {f"leader{also}": led - frozen_at, f"follower{also}": followed - frozen_at}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", help="one for all nodes, or one for each")
    parser.add_argument("--freezes", type=int, default=200)
    options, pauses = parser.parse_args(), defaultdict(list)
    with scratch_directory() as directory, Cluster(options.binaries[0], directory, 3) as cluster:
        for node, binary in zip(cluster.ids, itertools.cycle(options.binaries)):
            cluster.binary = binary
            cluster.serve(node, cluster.quorum_settings(node) | {"min.insync.replicas": 2})
        for turn in range(options.freezes):
            for role, pause in freeze_once(cluster, turn).items():
                pauses[role].append(pause)
    for role, times in sorted(pauses.items()):
        p50, p99, most = (sorted(times)[math.ceil(len(times) * it) - 1] for it in (0.5, 0.99, 1))
        print(f"{role}, {len(times)} freezes: p50 {p50:.2f} s, p99 {p99:.2f} s, most {most:.2f} s")


if __name__ == "__main__":
    main()
