"""A JVM that runs one batch of tests after another, in namespaces of its own."""

import json
import os
import subprocess
import threading
from pathlib import Path
from typing import Any

from .build import Build
from .results import Case, Test

CASE_TIMEOUT_SECONDS = 420
# MirrorMaker's tests count metrics in a static map, to which this class adds other topic names.
ISOLATED = ["IdentityReplicationIntegrationTest"]
# Classes in these modules keep a cluster in a static field, and cannot start it a second time.
ONCE_PER_JVM = ["streams", "connect", "tools"]
# Only loopback is reachable. The nodes and their files vanish with the JVM, and the JVM with us.
ISOLATION = [
    *("setpriv", "--pdeathsig", "KILL"),
    *("unshare", "--net", "--pid", "--mount-proc", "--kill-child"),
    *("sh", "-ec", 'ip link set lo up; mount -t tmpfs tmpfs "$0"; cd "$0"; exec "$@"'),
]
PROFILES = ["Branches", "Calls", "Checkcasts", "InlinedCalls", "VirtualCalls"]
OPTIONS = [
    # Only cryptography repays the optimizing compiler, and it needs no profiles.
    "-XX:TieredStopAtLevel=4",
    f"-XX:CompilerDirectivesFile={Path(__file__).with_name('compiler.json')}",
    *(f"-XX:-C1Profile{each}" for each in PROFILES),
    "-Xms256m",
    # The default causes several full collections while classes load.
    "-XX:MetaspaceSize=256m",
    "-XX:+UseTransparentHugePages",
    "-Xmx1500m",
    "-XX:+ExitOnOutOfMemoryError",
    "-XX:+DisplayVMOutputToStderr",
    "-Dfile.encoding=UTF-8",
    "-Djava.net.preferIPv4Stack=true",
    f"-Dlog4j2.configurationFile={Path(__file__).with_name('log4j2.properties')}",
    # Names are never looked up in DNS.
    "-Djdk.net.hosts.file=/etc/hosts",
]


class Worker:
    """Tests `binary`, or Kafka itself if that is None. The JVM's errors go to `log`."""

    def __init__(self, build: Build, binary: Path | None, log: Path) -> None:
        self.build = build
        self.is_isolated = False
        self.classes: set[str] = set()
        scratch = build.directory / "scratch"
        scratch.mkdir(exist_ok=True)
        java = build.java("common")
        if binary:
            java = [*build.java("milena", "common"), f"-Dshim.binary={binary}"]
        with log.open("a") as errors:
            self.process = subprocess.Popen(
                [
                    *ISOLATION,
                    scratch,
                    *java,
                    *OPTIONS,
                    f"-Djava.io.tmpdir={scratch}",
                    "shim.Worker",
                ],
                env={"PATH": os.environ["PATH"]},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                encoding="utf-8",
            )

    def can_run(self, build: Build, test: Test) -> bool:
        """Returns whether the test may follow the previous batch in this JVM."""
        if test.module in ONCE_PER_JVM and test.class_name in self.classes:
            return False
        return build == self.build and test.matches(ISOLATED) == self.is_isolated

    def run(self, batch: list[Test]) -> dict[Test, list[Case]]:
        """Runs methods of one class. If the JVM ends, omits those that it has not started."""
        self.is_isolated = batch[0].matches(ISOLATED)
        self.classes.add(batch[0].class_name)
        methods = [test.method for test in batch]
        print(batch[0].class_name, *methods, file=self.process.stdin, flush=True)
        # The empty name stands for the class, whose result applies to all its methods.
        cases: dict[str, list[Case]] = {method: [] for method in ["", *methods]}
        running = ""
        while (event := self.read_event()) and (kind := event.pop("event")) != "end":
            running = event.pop("method")
            if kind == "case":
                cases[running].append(Case(**event))
        if not event:
            cases[running].append(Case(running, "failed", "The JVM exited, or the case hung."))
        if not event or event["leaks"]:
            self.close()
        missing = [Case("discovery", "failed", "JUnit ran no case.")] if event else []
        found = {test: cases[test.method] + cases[""] or missing for test in batch}
        return {test: each for test, each in found.items() if each}

    def read_event(self) -> dict[str, Any]:
        """Returns the next event, which is empty if the JVM has ended."""
        assert self.process.stdout
        watchdog = threading.Timer(CASE_TIMEOUT_SECONDS, self.process.kill)
        watchdog.start()
        lines = (line for line in self.process.stdout if line[0] == "{" and line.endswith("}\n"))
        event: dict[str, Any] = json.loads(next(lines, "{}"))
        watchdog.cancel()
        return event

    def close(self) -> None:
        """Ends the JVM and its nodes."""
        self.process.kill()
        self.process.wait()
