"""Keeps the result of each case, so that a run can resume."""

import json
from dataclasses import asdict, dataclass
from fnmatch import fnmatchcase
from pathlib import Path


@dataclass(frozen=True)
class Test:
    """A test method. It has one case for each set of parameters."""

    module: str
    class_name: str
    method: str

    def __str__(self) -> str:
        return f"{self.class_name.rpartition('.')[2]}#{self.method}"

    def matches(self, patterns: list[str]) -> bool:
        """Returns whether a pattern names the module, the class, or CLASS#METHOD."""
        names = self.module, str(self).partition("#")[0], str(self)
        return any(fnmatchcase(name, pattern) for pattern in patterns for name in names)


@dataclass(frozen=True)
class Case:
    """One invocation. Its status is `passed`, `failed`, `disabled` or `no-cluster`."""

    name: str
    status: str
    failure: str
    seconds: float = 0
    # The stack trace, and the settings and logs of the nodes.
    details: str = ""


class Results:
    """A directory with a JSON file for each method, and a log for its latest failure."""

    def __init__(self, directory: Path, checksum: str) -> None:
        self.directory = directory
        self.checksum = checksum

    def load(self, test: Test) -> list[Case]:
        """Returns the latest cases, whichever binary ran them."""
        path = self.path(test, "json")
        cases = json.loads(path.read_text())["cases"] if path.exists() else []
        return [Case(**case) for case in cases]

    def is_current(self, test: Test) -> bool:
        """Returns whether the test has run against this binary."""
        path = self.path(test, "json")
        return path.exists() and json.loads(path.read_text())["binary"] == self.checksum

    def store(self, test: Test, cases: list[Case]) -> None:
        """Replaces the cases of a test."""
        partial = self.path(test, "partial")
        partial.parent.mkdir(parents=True, exist_ok=True)
        if details := [f"==== {case.name}\n{case.details}" for case in cases if case.details]:
            self.path(test, "log").write_text("\n".join(details))
        brief = [asdict(case) | {"details": ""} for case in cases]
        partial.write_text(json.dumps({"binary": self.checksum, "cases": brief}, indent=1))
        partial.replace(self.path(test, "json"))

    def path(self, test: Test, extension: str) -> Path:
        return self.directory / test.module / test.class_name / f"{test.method}.{extension}"
