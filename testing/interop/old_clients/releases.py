"""The releases of the suite, and how they are installed and started."""

import fcntl
import os
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
CACHE = Path(
    os.environ.get("OLD_CLIENTS_CACHE")
    or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "milena/old-clients"
)
# The oldest wheel needs this Python.
PYTHON_VERSION = "3.10"
LOGGING_JARS = ["org.slf4j:slf4j-api:1.7.36", "org.slf4j:slf4j-simple:1.7.36"]
JVM_OPTIONS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m"]
# Otherwise the JVM warns of the Protobuf in the clients, and any warning fails a release.
JVM_OPTIONS += ["--sun-misc-unsafe-memory-access=allow"]


@dataclass(frozen=True)
class Release:
    library: str
    version: str
    # Whether it sends metrics once an operator has subscribed.
    sends_metrics: bool = False

    def __str__(self) -> str:
        return f"{self.library}-{self.version}"


RELEASES = [
    # The first release of each year since 2022.
    Release("java", "3.1.0"),
    Release("java", "3.3.2"),
    Release("java", "3.7.0"),
    Release("java", "4.0.0", sends_metrics=True),
    Release("java", "4.2.0", sends_metrics=True),
    Release("librdkafka", "1.9.0"),
    Release("librdkafka", "2.0.2"),
    Release("librdkafka", "2.4.0"),
    Release("librdkafka", "2.8.0"),
    Release("librdkafka", "2.13.0", sends_metrics=True),
    # Further releases that a request for metrics can harm, and the first ones with the fixes.
    Release("java", "3.7.1"),
    Release("java", "3.7.2", sends_metrics=True),
    Release("java", "3.8.1", sends_metrics=True),
    Release("librdkafka", "2.5.0"),
    Release("librdkafka", "2.6.0"),
    Release("librdkafka", "2.10.1", sends_metrics=True),
]


def install() -> dict[Release, list[str]]:
    """Installs what is not cached, and returns the command that starts each release."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return {
            it: install_java(it) if it.library == "java" else install_librdkafka(it)
            for it in RELEASES
        }


def install_java(release: Release) -> list[str]:
    """Leaves out the libraries of the codecs, as applications that do not compress often do."""
    jars = [
        fetch_jar(it) for it in [*LOGGING_JARS, f"org.apache.kafka:kafka-clients:{release.version}"]
    ]
    classes, source = CACHE / "classes", HERE / "OldClient.java"
    compiled = classes / "OldClient.class"
    # The class is compiled for the oldest release, and runs with all.
    is_outdated = not compiled.exists() or compiled.stat().st_mtime < source.stat().st_mtime
    class_path = ":".join([str(classes), *jars])
    if is_outdated:
        subprocess.run(
            ["javac", "-proc:none", "-cp", class_path, "-d", classes, source], check=True
        )
    level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return ["java", *JVM_OPTIONS, level, "-cp", class_path, "OldClient"]


def fetch_jar(artifact: str) -> str:
    directory = CACHE / artifact.replace(":", "-")
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"
    options = [f"-Dartifact={artifact}", f"-DoutputDirectory={directory}"]
    run_once(directory, ["mvn", "--quiet", "--batch-mode", goal, *options])
    return f"{directory}/*"


def install_librdkafka(release: Release) -> list[str]:
    """Installs the wheel of confluent-kafka, which contains librdkafka of the same version."""
    prefix, directory = CACHE / f"python-{PYTHON_VERSION}", CACHE / str(release)
    options = ["--yes", "--quiet", "--channel", "conda-forge", "--prefix", str(prefix)]
    run_once(prefix, ["micromamba", "create", *options, f"python={PYTHON_VERSION}", "pip"])
    python = str(prefix / "bin/python")
    pip = [python, "-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--upgrade"]
    pip += ["--root-user-action", "ignore"]
    run_once(directory, [*pip, "--target", str(directory), f"confluent-kafka=={release.version}"])
    return ["env", f"PYTHONPATH={directory}", python, str(HERE / "rdkafka_client.py")]


def run_once(directory: Path, command: Sequence[str]) -> None:
    """Runs the command that fills a directory, unless it has succeeded before."""
    if not (directory / "installed").exists():
        subprocess.run(command, cwd=CACHE, check=True)
        (directory / "installed").touch()
