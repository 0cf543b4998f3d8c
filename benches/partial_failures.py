#!/usr/bin/env python3
"""Prints what clients see when a node is only partly reachable, for Milena and Apache Kafka.

It needs root, and tests MILENA_BIN or the local build. NEMESIS_BIN names a built nemesis.
benches/README.md describes the method.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
AIM = "leader-of=outage-probes:spare-controller"
FILL = "exhausted-connections:restart-controller"
# What a cluster may take besides its faults: to start and end, and to recover from each.
SETUP_SECONDS = 420
RECOVERY_SECONDS = 60
COLUMNS = [
    "Situation",
    "Broker",
    "Longest write pause",
    "Longest read pause",
    "Normal after",
    "Lost with `acks=1` (quarantined)",
    "Observed",
]

Json = dict[str, Any]


@dataclass(frozen=True)
class Situation:
    title: str
    fault: str
    open_files: int = 0


SITUATIONS = {
    "no-peers": Situation("A node loses its peers", f"partition:{AIM}"),
    "no-controller": Situation("A node loses the controller", f"no-controller:{AIM}"),
    "blocked-port": Situation("Its port is blocked", f"blocked-port:{AIM}"),
    "large-packets": Situation("It loses packets above 1,400 B", f"large-packets:{AIM}"),
    "link": Situation("A link between brokers breaks", f"link:{AIM}"),
    "link-oneway": Situation("It breaks in one direction", f"link-oneway:{AIM}"),
    "silence": Situation("Its connections go silent", f"silent-connections:{AIM}"),
    "loss": Situation("A node loses 20 % of its packets", f"loss:percent=20:{AIM}"),
    "connections": Situation("`max.connections` is full", FILL),
    "descriptors": Situation("`ulimit -n 1024` is full", f"{FILL}:files:limit=1024", 1024),
}


def run_cluster(broker: str, situations: list[Situation], seconds: int, files: Path) -> Json:
    """Returns the outcome of the nemesis, which stops at the first fault without a recovery."""
    built = os.environ.get("NEMESIS_BIN")
    shape = "plain" if broker == "kafka" else "combined:security=none:memory-mib=0"
    command = [
        *([built] if built else ["cargo", "xtask", "nemesis"]),
        "run",
        f"--broker={broker}",
        f"--topology={shape}:open-files={situations[0].open_files}",
        "--workloads=leader-acks",
        f"--faults={','.join(situation.fault for situation in situations)}",
        "--in-order",
        f"--fault-seconds={seconds}",
        "--rest-seconds=7",
        "--slowdown=8",
        "--skip-health",
        "--set=leader.imbalance.check.interval.seconds=5",
        f"--directory={files}",
        "--json",
    ]
    # A build may take any time.
    limit = SETUP_SECONDS + len(situations) * (seconds + RECOVERY_SECONDS) if built else None
    run = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False, timeout=limit)
    output = run.stdout
    (files / "outcome.json").write_bytes(output)
    if b"{" not in output:
        return {"rounds": [], "failures": ["the cluster did not start"]}
    outcome: Json = json.loads(output[output.index(b"{") :])
    lost = files / "lost-records.json"
    outcome["lost"] = json.loads(lost.read_text()) if lost.exists() else None
    outcome["failures"] = dict(outcome["verdicts"])["cluster"]["violations"]
    return outcome


def format_pauses(outages: list[Json], fault: Json) -> list[str]:
    """Returns the longest pause of writes and of reads, and the end of the last one."""
    began, healed = fault["began"] / 1e9, fault["healed"] / 1e9
    pauses: dict[str, list[tuple[float, bool]]] = {"Write": [], "Read": []}
    ends = []
    for outage in outages:
        times = (outage["time"]["start"], outage["time"]["end"])
        start, end = (time["secs"] + time["nanos"] / 1e9 for time in times)
        # The healing itself takes a moment, and can end a pause before it is recorded.
        start, end, lasts = max(start, began), min(end, healed), end > healed - 1
        if end - start >= 1:
            pauses[outage["operation"]].append((end - start, lasts))
            ends.append((end - began, lasts))
    longest = (max(spans, default=(0.0, False)) for spans in [*pauses.values(), ends])
    return [f"{'> ' * lasts}{span:.1f} s" if span else "< 1 s" for span, lasts in longest]


def format_round(outcome: Json, fault: Json) -> list[str]:
    lost = "not measured"
    if outcome["lost"] is not None:
        # A record from just before the fault may not have been replicated yet.
        first, last = fault["began"] - 1e9, fault["whole"] or float("inf")
        kept = [record["kept"] for record in outcome["lost"] if first <= record["at"] <= last]
        lost = f"{len(kept)} ({sum(kept)})"
    is_last = fault is outcome["rounds"][-1]
    notes = [fault["detail"], *(outcome["failures"] if is_last else [])]
    return [*format_pauses(outcome["outages"], fault), lost, "; ".join(notes)]


def format_line(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |".replace("\n", " ")


def measure(broker: str, situations: list[Situation], seconds: int) -> list[list[str]]:
    """Returns the row of each situation. After a failure, the rest get a new cluster."""
    rows: list[list[str]] = []
    while remaining := situations[len(rows) :]:
        files = Path(tempfile.mkdtemp(prefix=f"partial-failures-{broker}-"))
        try:
            outcome = run_cluster(broker, remaining, seconds, files)
            faults = [fault for fault in outcome["rounds"] if not fault["had_no_effect"]]
            results = [format_round(outcome, fault) for fault in faults]
            failures = outcome["failures"]
        except (OSError, ValueError, LookupError, subprocess.TimeoutExpired) as error:
            results, failures = [], [f"{type(error).__name__}: {error}"]
        results = results or [["not measured"] * 4 + ["; ".join(failures)]]
        for situation, cells in zip(remaining, results, strict=False):
            rows.append([situation.title, broker.title(), *cells])
            print(format_line(rows[-1]), file=sys.stderr)
        if not failures and "not measured" not in rows[-1]:
            shutil.rmtree(files, ignore_errors=True)
    return rows


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("situations", nargs="*", help=f"default: {' '.join(SITUATIONS)}")
    parser.add_argument("--broker", choices=["milena", "kafka"], help="default: both")
    parser.add_argument("--seconds", type=int, default=40, help="how long each fault lasts")
    parser.add_argument("--jobs", type=int, default=3, help="how many clusters run at once")
    arguments = parser.parse_args()
    if unknown := set(arguments.situations) - set(SITUATIONS):
        parser.error(f"there is no situation {min(unknown)}; --help lists them")
    situations = [SITUATIONS[name] for name in arguments.situations or SITUATIONS]
    brokers = [arguments.broker] if arguments.broker else ["milena", "kafka"]
    # At this load, the optimizing compiler would only compete with the nodes for CPU time.
    os.environ.setdefault("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1")
    # A full cluster may not recover, and the records of earlier faults could then not be counted.
    clusters = [
        ("kafka", [it for it in situations if FILL not in it.fault]),
        *(("milena", [it]) for it in situations),
        *(("kafka", [it]) for it in situations if FILL in it.fault),
    ]
    with ThreadPoolExecutor(arguments.jobs) as pool:
        runs = [
            (broker, group, pool.submit(measure, broker, group, arguments.seconds))
            for broker, group in clusters
            if broker in brokers
        ]
    cells = {
        (situation, broker): row
        for broker, group, run in runs
        for situation, row in zip(group, run.result(), strict=True)
    }
    rows = [cells[it, name] for it in situations for name in brokers]
    for row in [COLUMNS, ["---"] * len(COLUMNS), *rows]:
        print(format_line(row))
    # Kafka may not survive a situation, which is a result.
    return int(any("not measured" in row and "Milena" in row for row in rows))


if __name__ == "__main__":
    sys.exit(main())
