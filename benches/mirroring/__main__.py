"""Measures mirroring. The head of benches/mirroring.sh describes the parts."""

import argparse

from launcher import scratch_directory

from .cost import measure_cost
from .distance import measure_distance
from .offsets import measure_offsets
from .switch import measure_switch

PARTS = {
    "cost": measure_cost,
    "distance": measure_distance,
    "switch": measure_switch,
    "offsets": measure_offsets,
}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binary", help="the milena binary")
    add("parts", nargs="*", metavar="PART", default=list(PARTS), help="what to measure")
    add("--seconds", type=int, default=12, help="the duration of each window")
    add("--rate", type=int, default=100, help="cost: the load in MB/s; offsets has a fifth of it")
    add("--producer", default="", help="cost: more options for `milena bench produce`")
    add("--warm-up", type=int, default=60, help="cost: the seconds of load that warm the JVMs up")
    add("--sources", default="kafka,milena", help="cost and distance: the kinds of source")
    add("--backlog", type=int, default=1500, help="distance: the MB to copy")
    add("--connections", default="default", help="distance: the link's connections, with commas")
    add("--partitions", default="1000,10000", help="switch: the partitions of each run")
    add("--nodes", type=int, default=1, help="switch: the nodes and replicas of each cluster")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part {unknown.pop()}")
    for part in options.parts:
        with scratch_directory() as directory:
            PARTS[part](options, directory)


if __name__ == "__main__":
    main()
