"""Measures queues. The head of benches/queues.sh describes the parts."""

import argparse

from .groups import measure_cost, measure_idle, measure_members, measure_restarts, measure_schedule
from .over_http import measure_http
from .rig import JavaLoad
from .waiting import measure_lateness, measure_waiting

PARTS = {
    "restarts": measure_restarts,
    "cost": measure_cost,
    "members": measure_members,
    "schedule": measure_schedule,
    "lateness": measure_lateness,
    "waiting": measure_waiting,
    "idle": measure_idle,
    "http": measure_http,
}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add = parser.add_argument
    add("binary", help="the milena binary")
    add("parts", nargs="*", metavar="PART", default=list(PARTS), help="what to measure")
    add("--previous", help="restarts and cost: an earlier binary to compare with")
    add("--seconds", type=int, default=8, help="the duration of each window")
    add("--records", type=int, default=1_000_000, help="cost, waiting and http: the backlog")
    add("--rounds", type=int, default=5, help="cost: the rounds, of which the median counts")
    add("--warm-up", type=int, default=45, help="cost: the seconds that warm Kafka up; 0 omits it")
    add("--profile", action="store_true", help="http: divide Milena's CPU time with perf")
    add("--codec", default="none", help="the producer's compression")
    add("--scheduled", default="1000000,10000000", help="schedule: the records of each run")
    add("--due-rate", type=int, default=5000, help="schedule: the records that are due a second")
    add("--fill-rate", type=int, default=300_000, help="schedule: the least records/s to prepare")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part {unknown.pop()}")
    load = JavaLoad(options.codec)
    for part in options.parts:
        PARTS[part](options, load)


if __name__ == "__main__":
    main()
