"""Runs the JSON-Schema-Test-Suite. The failures must be those of `differences.toml`.

`optional/format` is left out, because `format` is an annotation. Remote schemas become references.
"""

import json
import sys
import tomllib
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from .validator import DRAFTS, request, verdicts

DIFFERENCES = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())["difference"]


def references(schema: object, remotes: dict[Path, str]) -> dict[str, str]:
    """Returns the remote files that a schema mentions, directly or through each other."""
    found: dict[str, str] = {}
    while True:
        text = json.dumps(schema) + "".join(found.values())
        mentioned = {
            f"http://localhost:1234/{path}": content
            for path, content in remotes.items()
            if all(part in text for part in path.parts)
        }
        if mentioned == found:
            return found
        found = mentioned


def explanation(name: str, result: dict[str, Any]) -> str | None:
    for entry in DIFFERENCES:
        is_reported = entry.get("warning", "") in " ".join(result.get("warnings", []))
        if is_reported and any(fnmatchcase(name, pattern) for pattern in entry["groups"]):
            return str(entry["reason"])
    return None


def main(suite: Path) -> bool:
    files = sorted((suite / "remotes").rglob("*.json"))
    remotes = {file.relative_to(suite / "remotes"): file.read_text() for file in files}
    failures: Counter[str | None] = Counter()
    for draft, uri in DRAFTS.items():
        for directory in (draft, f"{draft}/optional"):
            groups, requests = [], []
            for file in sorted((suite / "tests" / directory).glob("*.json")):
                for group in json.loads(file.read_text()):
                    schema, tests = group["schema"], group["tests"]
                    schema = {"$schema": uri} | schema if isinstance(schema, dict) else schema
                    groups.append((f"{directory}/{file.stem}: {group['description']}", tests))
                    documents = [test["data"] for test in tests]
                    requests.append(request(schema, documents, references(schema, remotes)))
            passed = 0
            for (name, tests), result in zip(groups, verdicts(requests), strict=True):
                for index, test in enumerate(tests):
                    if "valid" in result and result["valid"][index] == test["valid"]:
                        passed += 1
                        continue
                    reason = explanation(name, result)
                    failures[reason] += 1
                    if reason is None:
                        print(f"FAILED {name}: {test['description']}: {result}")
            print(f"{directory}: {passed} of {sum(len(tests) for _, tests in groups)} pass")
    counts = [(failures[entry["reason"]], entry["reason"], entry["count"]) for entry in DIFFERENCES]
    for count, reason, expected in counts:
        print(f"{count} differ (expected: {expected}): {reason}")
    return not failures[None] and all(count == expected for count, _, expected in counts)


if __name__ == "__main__":
    sys.exit(not main(Path(sys.argv[1])))
