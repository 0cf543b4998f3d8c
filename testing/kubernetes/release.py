"""An installation of the chart, and the steps that scenarios take on it."""

import contextlib
import json
import re
import time
from collections.abc import Iterator
from pathlib import Path

from control_plane import APPS, CHART, CORE, ControlPlane, Helm
from kubelet import DOMAIN, Kubelet, Pod
from load import PARTITIONS, TOPIC, Load
from machine import Json, Machine, until

NAME = "milena"


class Release:
    def __init__(self, machine: Machine, tools: Path) -> None:
        self.api = ControlPlane(tools, machine.scratch, machine.logs)
        self.kubelet = Kubelet(machine, self.api)
        self.helm = Helm(tools, machine.scratch)
        self.values: Json = {}
        self.load: Load | None = None

    def install(self, values: Json) -> None:
        self.values = values
        self.helm.run("install", NAME, CHART, values=values)
        self.until_settled()
        voters = self.report("cluster health")["voters"]
        assert voters == min(3, values.get("replicas", 3)), f"installed with {voters} voters"

    def try_upgrade(self, changes: Json) -> tuple[int, str]:
        status, output = self.helm.attempt("upgrade", NAME, CHART, values=self.values | changes)
        if status == 0:
            self.values |= changes
        return status, output

    def upgrade(self, changes: Json) -> None:
        status, output = self.try_upgrade(changes)
        assert status == 0, output

    def pod(self, ordinal: int) -> Pod:
        return self.kubelet.pods[f"{NAME}-{ordinal}"]

    def nodes(self) -> dict[str, Pod]:
        pods = self.kubelet.pods.items()
        return {name: it for name, it in pods if "milena/layout" in it.pod["metadata"]["labels"]}

    def job_log(self, job: str) -> str:
        pods = [pod for name, pod in self.kubelet.pods.items() if name.startswith(f"{NAME}-{job}-")]
        return pods[-1].sandbox.log.read_text()

    def milena(self, line: str, ordinal: int = 0) -> str:
        """Runs a command as `kubectl exec` would."""
        status, output = self.pod(ordinal).sandbox.attempt("milena", *line.split())
        assert status == 0, f"milena {line}: {output}"
        return output

    def report(self, line: str) -> Json:
        report: Json = json.loads(self.milena(f"{line} --json"))
        return report

    def is_rolled_out(self) -> bool:
        for stateful_set in self.api.items(f"{APPS}/statefulsets").values():
            status, wanted = stateful_set["status"], stateful_set["spec"]["replicas"]
            counts = {
                status.get(key, 0) for key in ["replicas", "readyReplicas", "updatedReplicas"]
            }
            generation = stateful_set["metadata"]["generation"]
            if counts != {wanted} or status.get("observedGeneration") != generation:
                return False
        pods = self.api.items(f"{CORE}/pods").values()
        return not any("deletionTimestamp" in pod["metadata"] for pod in pods)

    def until_settled(self) -> None:
        until("the rollout", self.is_rolled_out, 180)
        health = f"milena cluster health --brokers {self.values.get('replicas', 3)}".split()
        until("a healthy cluster", lambda: self.pod(0).sandbox.attempt(*health)[0] == 0)

    def start_load(self, settings: Json | None = None) -> Load:
        if settings is None:
            self.milena(f"topic create {TOPIC} --partitions {PARTITIONS}")
            settings = {"bootstrap.servers": f"{NAME}.{DOMAIN}:9092"}
        self.load = Load(settings, lambda node: self.pod(node).sandbox.is_running())
        return self.load

    @contextlib.contextmanager
    def scenario(self, name: str, min_in_sync: int = 2) -> Iterator[None]:
        """Afterwards the cluster must be healthy, and no partition has had fewer replicas."""
        assert self.load
        began_at = time.monotonic()
        self.load.take_fewest_in_sync()
        yield
        self.until_settled()
        self.load.until_progress()
        fewest = self.load.take_fewest_in_sync()
        assert fewest >= min_in_sync, f"{name}: a partition had only {fewest} in-sync replicas"
        print(f"ok: {name} ({time.monotonic() - began_at:.0f} s, smallest ISR {fewest})")

    def take_down(self, ordinal: int) -> None:
        pod = self.pod(ordinal)
        self.kubelet.held.add(pod.name)
        pod.sandbox.kill()
        until("the pod is unready", lambda: not pod.is_ready)

    def evict(self, ordinal: int) -> int:
        name = self.pod(ordinal).name
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.api.call("POST", f"{CORE}/pods/{name}/eviction", eviction)[0]

    def until_replaced(self, *pods: Pod) -> None:
        until("new pods", lambda: all(self.kubelet.pods[it.name] is not it for it in pods), 180)

    def check_nodes(self) -> None:
        """Checks that no running node has restarted by itself or exceeded its memory limit."""
        for pod in self.nodes().values():
            if pid := pod.sandbox.first_process():
                peak = re.findall(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())
                assert int(peak[0]) << 10 < pod.memory_limit(), f"{pod.name} used {peak} kB"
                assert pod.starts == 1, f"{pod.name} was started {pod.starts} times"
