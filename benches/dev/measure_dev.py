"""The measurements of benches/dev.sh."""

import argparse
import json
import re
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from time import perf_counter
from typing import Any

from confluent_kafka import Consumer, Producer

CLUSTERS_AT_ONCE = 50
TIMEOUT_SECONDS = 60


def spawn(binary: str, *options: str) -> subprocess.Popen[bytes]:
    """Start a cluster, which exits at the end of the process's `with` block."""
    pipe = subprocess.PIPE
    return subprocess.Popen([binary, "dev", "--json", *options], stdin=pipe, stdout=pipe)


def await_ready(process: subprocess.Popen[bytes]) -> Any:
    assert process.stdout is not None
    return json.loads(process.stdout.readline())


def report(name: str, seconds: list[float]) -> None:
    low, middle, high = (1000 * it for it in (min(seconds), median(seconds), max(seconds)))
    print(f"{name}: median {middle:.0f} ms ({low:.0f} to {high:.0f}, {len(seconds)} runs)")


def pass_record(servers: str) -> float:
    """Produce a record, and return the time at which a new group received it."""
    common: dict[str, Any] = {"bootstrap.servers": servers, "log_level": 4}
    producer = Producer(common)
    producer.produce("orders", b"order")
    assert producer.flush(TIMEOUT_SECONDS) == 0
    settings = {**common, "group.id": "new", "auto.offset.reset": "earliest"}
    with Consumer(settings) as consumer:
        consumer.subscribe(["orders"])
        record = consumer.poll(TIMEOUT_SECONDS)
        assert record is not None and record.value() == b"order"
        return perf_counter()


def measure_start(options: argparse.Namespace) -> None:
    for nodes in (1, 3):
        starts, exits = [], []
        for _ in range(options.runs):
            began = perf_counter()
            with spawn(options.binary, f"--nodes={nodes}") as process:
                cluster = await_ready(process)
                starts.append(perf_counter() - began)
                pass_record(cluster["bootstrap_servers"])
                began = perf_counter()
            exits.append(perf_counter() - began)
            assert process.returncode == 0 and not Path(cluster["directory"]).exists()
        report(f"start to ready, --nodes {nodes}", starts)
        report(f"exit with a topic and a group, --nodes {nodes}", exits)


def measure_record(options: argparse.Namespace) -> None:
    times = []
    for _ in range(options.runs):
        began = perf_counter()
        with spawn(options.binary, "--topic=orders") as process:
            times.append(pass_record(await_ready(process)["bootstrap_servers"]) - began)
    report("start to a new group's first record", times)


def private_mib(pid: int) -> float:
    usage = Path(f"/proc/{pid}/smaps_rollup").read_text()
    return sum(int(kib) for kib in re.findall(r"Private_\w+: +(\d+)", usage)) / 1024


def report_sizes(state: str, clusters: dict[int, Any]) -> None:
    """Print the sizes of clusters of one node, given by the id of their `milena dev`."""
    nodes = [private_mib(it["nodes"][0]["pid"]) for it in clusters.values()]
    both = [private_mib(pid) + node for pid, node in zip(clusters, nodes, strict=True)]
    used = subprocess.check_output(["du", "-sk", *(it["directory"] for it in clusters.values())])
    disks = [int(line.split()[0]) / 1024 for line in used.splitlines()]
    for name, sizes in (
        ("private memory of a node", nodes),
        ("private memory with its `milena dev`", both),
        ("disk space", disks),
    ):
        print(f"{state}, {name}: median {median(sizes):.2f} MiB, at most {max(sizes):.2f}")


def measure_many(options: argparse.Namespace) -> None:
    with ExitStack() as stack:
        began = perf_counter()
        processes = [stack.enter_context(spawn(options.binary)) for _ in range(CLUSTERS_AT_ONCE)]
        clusters = {process.pid: await_ready(process) for process in processes}
        took = perf_counter() - began
        ports = [set(re.findall(r"127\.0\.0\.1:\d+", json.dumps(it))) for it in clusters.values()]
        clashes = sum(map(len, ports)) - len(set().union(*ports))
        print(f"{len(clusters)} clusters at once: ready in {took:.2f} s, {clashes} port clashes")
        report_sizes("fresh", clusters)
        for cluster in clusters.values():
            pass_record(cluster["bootstrap_servers"])
        report_sizes("with a topic and a group", clusters)


def run_junit(class_path: str, binary: str) -> tuple[float, float]:
    """Return the seconds for the broker's start, and for the whole JVM."""
    with tempfile.TemporaryDirectory() as scratch:
        command = ["java", f"-Dmilena={binary}", f"-Djava.io.tmpdir={scratch}", "-cp", class_path]
        command += ["org.junit.platform.console.ConsoleLauncher", "execute", "--fail-if-no-tests"]
        command += ["--select-class=BrokerStartTest"]
        began = perf_counter()
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
        return int(re.findall(r"start_ns=(\d+)", result.stdout)[0]) / 1e9, perf_counter() - began


def measure_spring(options: argparse.Namespace) -> None:
    sources, jars = Path(__file__).parent, options.tools / "spring"
    if not jars.exists():
        fetch = ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies"]
        subprocess.check_call([*fetch, f"--file={sources}/pom.xml", f"-DoutputDirectory={jars}"])
    class_path, test = f"{jars}/*:{jars}", sources / "BrokerStartTest.java"
    subprocess.check_call(["javac", "-proc:none", "-cp", class_path, "-d", jars, test])
    starts = []
    for name, binary in (("Spring's embedded Kafka", ""), ("Milena", options.binary)):
        runs = [run_junit(class_path, binary) for _ in range(options.jvm_runs)]
        report(f"JUnit, start of {name}", [start for start, _ in runs])
        report(f"JUnit, whole run with {name}", [whole for _, whole in runs])
        starts.append(median(start for start, _ in runs))
    print(f"JUnit: Milena starts {starts[0] / starts[1]:.0f} times as fast")


def main() -> None:
    parts = {
        "start": measure_start,
        "record": measure_record,
        "many": measure_many,
        "spring": measure_spring,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("tools", type=Path)
    parser.add_argument("parts", nargs="*", help=", ".join(parts))
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--jvm-runs", type=int, default=5)
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    for part in options.parts or parts:
        parts[part](options)


if __name__ == "__main__":
    main()
