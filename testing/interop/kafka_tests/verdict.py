"""Checks results against `differences.toml`, and counts them."""

import tomllib
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

from .results import Case, Results, Test

# Failures of these kinds say nothing about a broker, and are not in the denominator.
UNREACHABLE = ["internals", "plug-in"]
EXPLAINED = ["kafka", "deliberate"]
COUNTED = ["passed", *EXPLAINED, "unexplained"]


@dataclass(frozen=True)
class Difference:
    """An expected failure. The head of `differences.toml` explains the fields."""

    kind: str
    tests: list[str]
    failure: str
    reason: str
    sometimes: bool = False

    def __post_init__(self) -> None:
        if self.kind not in UNREACHABLE + EXPLAINED or not self.failure or not self.reason:
            raise ValueError(f"{self.tests} needs a known kind, a failure and a reason")

    def explains(self, test: Test, case: Case) -> bool:
        return case.status == "failed" and self.failure in case.failure and test.matches(self.tests)


LIST = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
LEFT_OUT = [pattern for entry in LIST["left_out"] for pattern in entry["tests"]]
DIFFERENCES = [Difference(**entry) for entry in LIST["differs"]]


def classify(test: Test, case: Case) -> str:
    """Returns the kind of a failure, and the status of any other case."""
    if case.status != "failed":
        return case.status
    return next((each.kind for each in DIFFERENCES if each.explains(test, case)), "unexplained")


def find_unexplained(test: Test, cases: list[Case]) -> list[Case]:
    """Returns the failures that the list does not expect."""
    return [case for case in cases if classify(test, case) == "unexplained"]


def find_stale(catalog: list[Test], cases: dict[Test, list[Case]]) -> list[str]:
    """Returns the patterns that name no test, or whose tests all ran without that failure."""
    stale = [each for each in LEFT_OUT if not any(test.matches([each]) for test in catalog)]
    runnable = [test for test in catalog if not test.matches(LEFT_OUT)]
    for difference in DIFFERENCES:
        for pattern in difference.tests:
            tests = [test for test in runnable if test.matches([pattern])]
            # A race in a test does not fail every time.
            may_pass = difference.sometimes or difference.kind == "kafka"
            if (tests and may_pass) or not all(map(cases.get, tests)):
                continue
            if not any(difference.explains(test, case) for test in tests for case in cases[test]):
                stale.append(pattern)
    return stale


def report(cases: dict[Test, list[Case]], results: Results, control: Results) -> bool:
    """Prints failures and counts. Returns whether every test ran, and ended as expected."""
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for test, found in cases.items():
        counts[test.module].update(classify(test, case) for case in found)
        for case in find_unexplained(test, found):
            on_kafka = [each.status for each in control.load(test) if each.name == case.name]
            note = f" ({on_kafka[0]} on Kafka)" if on_kafka else ""
            print(f"FAILED {test.module} {test}{note}: {' '.join(case.failure.split())[:400]}")
    total = counts["all"] = sum(counts.values(), Counter[str]())
    columns = [*COUNTED, *UNREACHABLE, "disabled", "no-cluster"]
    print(f"\n{'':8}", *(f"{column:>11}" for column in columns))
    for module, count in counts.items():
        print(f"{module:8}", *(f"{count[column]:11}" for column in columns))
    reachable = sum(total[column] for column in COUNTED)
    missing = sum(not found for found in cases.values())
    older = sum(not results.is_current(test) for test, found in cases.items() if found)
    print(
        f"\n{total['passed']} of {reachable} cases that need no internals or plug-ins passed "
        f"({total['passed'] / max(reachable, 1):.1%}).\n"
        f"Of {len(cases)} methods, {missing} have not run, and {older} ran on another binary.\n"
        f"Stack traces and the logs of nodes are in {results.directory}."
    )
    return not total["unexplained"] and not missing
