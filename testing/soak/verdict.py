"""Judges the samples of a run, which may be unfinished: was everything used, and did it stay flat?

Time is counted in retention periods. After the warm-up, the median of one period is compared with
that of the last one. For a process that has run for long enough, both periods are from its life.
"""

import json
import statistics
import sys
from pathlib import Path
from typing import TypedDict

SAMPLES_FILE = "samples.jsonl"
WARM_UP_RETENTIONS = 2
PASSED = "passed"
# A measure may grow by a quarter and by this much, because leaders and clients move between nodes.
GROWTH = 1.25
SLACK = {
    "anonymous MiB": 8,
    "threads": 4,
    "descriptors": 16,
    "maps": 32,
    "disk MiB": 8,
    "files": 32,
}


class Sample(TypedDict):
    seconds: float
    retention_seconds: int
    # False once the last faults and checks have begun.
    is_under_load: bool
    cpu_seconds: float
    # The measures in `SLACK` and "pid", for each node and the bucket.
    usage: dict[str, dict[str, float]]
    counts: dict[str, int]
    # In the last sample of a run that has ended: `PASSED`, or why it failed.
    outcome: str | None


def last_start(samples: list[Sample], subject: str) -> float:
    """Returns when the subject's last process was first sampled, or 0 for the bucket."""
    pids = [(it["seconds"], pid) for it in samples if (pid := it["usage"][subject].get("pid"))]
    return min((seconds for seconds, pid in pids if pid == pids[-1][1]), default=0)


def median(samples: list[Sample], subject: str, measure: str, start: float) -> float | None:
    end = start + samples[0]["retention_seconds"]
    usages = [it["usage"][subject] for it in samples if start <= it["seconds"] <= end]
    values = [usage[measure] for usage in usages if measure in usage]
    return statistics.median(values) if values else None


def judge_growth(samples: list[Sample]) -> tuple[list[str], list[str]]:
    """Returns the lines of a table, and the failures."""
    period, end = samples[0]["retention_seconds"], samples[-1]["seconds"]
    warm = period * WARM_UP_RETENTIONS
    if end < warm + 2 * period:
        return [], [f"growth cannot be judged in less than {warm + 2 * period} s"]
    lines = [f"{'':8}{'':16}{'early':>9}{'last':>9}{'limit':>9}"]
    failures = []
    for subject in samples[-1]["usage"]:
        started = last_start(samples, subject)
        settled = max(warm, started + period / 2)
        early_start = settled if settled + 2 * period <= end else warm
        for measure, slack in SLACK.items():
            start = warm if measure in ("disk MiB", "files") else early_start
            early = median(samples, subject, measure, start)
            last = median(samples, subject, measure, end - period)
            if early is None or last is None:
                continue
            limit = early * GROWTH + slack
            lines.append(f"{subject:8}{measure:16}{early:9.1f}{last:9.1f}{limit:9.1f}")
            if last > limit:
                failures.append(f"{subject}: {measure} grew from {early:.1f} to {last:.1f}")
        if started:
            lines.append(f"{subject:8}{'uptime in s':16}{'':9}{end - started:9.0f}")
    return lines, failures


def judge_counts(samples: list[Sample]) -> list[str]:
    """Requires every fault to occur, and every other count to grow in the second half."""
    counts, halfway = samples[-1]["counts"], samples[len(samples) // 2]["counts"]
    return [
        f"no {name}" + (" in the second half" if count else "")
        for name, count in counts.items()
        if count == (0 if name.startswith("faults") else halfway.get(name, 0))
    ]


def report(directory: Path) -> bool:
    """Prints the tables and the verdict, and returns whether the run has ended and passed."""
    lines = (directory / SAMPLES_FILE).read_text().splitlines()
    samples: list[Sample] = [json.loads(line) for line in lines]
    # A sample that was in progress can follow the outcome.
    last = next((it for it in samples if it["outcome"]), samples[-1])
    for name, count in sorted(last["counts"].items()):
        print(f"{name:44}{count:>10,}")
    table, failures = judge_growth([it for it in samples if it["is_under_load"]] or samples)
    print("", *table, sep="\n")
    cores = last["cpu_seconds"] / max(last["seconds"], 1)
    print(f"\n{last['seconds']:.0f} s, on {cores:.2f} cores with the clients and MinIO")
    failures += judge_counts(samples)
    if last["outcome"] not in (None, PASSED):
        failures.insert(0, str(last["outcome"]))
    for failure in failures:
        print(f"failed: {failure}")
    if last["outcome"] is None:
        print("unfinished: the final checks have not run")
    elif not failures:
        print(PASSED)
    return last["outcome"] == PASSED and not failures


if __name__ == "__main__":
    sys.exit(0 if report(Path(sys.argv[1])) else 1)
