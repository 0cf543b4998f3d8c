"""The chart without Helm's releases: rendered, and then applied as Argo CD or kubectl does."""

import itertools
import json

from control_plane import APPS, CHART, CORE, NAMESPACE, Kubectl
from kubelet import DOMAIN
from load import PARTITIONS, TOPIC
from machine import Json, until
from operations import BALANCER
from release import NAME, Release
from secure import issue_certificate

JOBS = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs"
BUDGET = f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/{NAME}"
PHASES = ["PreSync", "Sync", "PostSync"]
HELM_PHASES = {
    "pre-install": "PreSync",
    "pre-upgrade": "PreSync",
    "post-install": "PostSync",
    "post-upgrade": "PostSync",
}
VALUES: Json = {
    "tls": {"secretName": "tls"},
    "serviceAccountName": "brokers",
    "config": BALANCER,
    "manifest": f'[[topic]]\nname = "{TOPIC}"\npartitions = {PARTITIONS}\n',
}
WITHOUT_TLS: Json = {"tls": {"secretName": ""}}
FIXED_CHANGES: list[Json] = [
    WITHOUT_TLS,
    {"replicas": 1},
    {"controllers": {"replicas": 3}},
    {"storage": {"size": "30Gi"}, "schemaRegistry": {"enabled": True}},
]
# A workload without a wave. No controller runs it: see `Application.is_client_healthy`.
CLIENT: Json = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "client"},
    "spec": {
        "selector": {"matchLabels": {"app": "client"}},
        "template": {
            "metadata": {"labels": {"app": "client"}},
            "spec": {"containers": [{"name": "client", "image": "localhost/client"}]},
        },
    },
}


def sync_position(item: Json) -> tuple[int, int]:
    """Returns the phase and the wave of an object, by Argo CD's documented rules."""
    annotations = item["metadata"].get("annotations", {})
    helm_phase = HELM_PHASES.get(annotations.get("helm.sh/hook", "").split(",")[0], "Sync")
    phase = annotations.get("argocd.argoproj.io/hook", helm_phase)
    wave = annotations.get("argocd.argoproj.io/sync-wave", annotations.get("helm.sh/hook-weight"))
    return PHASES.index(phase), int(wave or 0)


class Application:
    """A stand-in for Argo CD, with the chart and other objects. It does not prune."""

    def __init__(self, release: Release, others: list[Json]) -> None:
        self.release, self.others = release, others
        self.kubectl = Kubectl(release.api.tools, release.helm.scratch)

    def render(self, values: Json) -> list[Json]:
        self.kubectl.run("delete", "jobs", "--all", "--cascade=foreground")
        rendered = self.release.helm.run("template", NAME, CHART, values=values)
        return self.others + self.kubectl.parse(rendered)

    def apply(self, items: list[Json]) -> tuple[int, str]:
        listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        return self.kubectl.attempt("apply", "--filename=-", text=listed)

    def has_job_succeeded(self, name: str) -> bool:
        def status() -> Json:
            return dict(self.release.api.get(f"{JOBS}/{name}")["status"])

        until(f"the job {name}", lambda: status().keys() & {"succeeded", "failed"}, 300)
        return "succeeded" in status()

    def is_client_healthy(self) -> bool:
        """The client needs a ready broker, and the topic that the job setup creates."""
        ready = [pod for pod in self.release.nodes().values() if pod.is_ready]
        return any(it.sandbox.attempt("milena", "topic", "describe", TOPIC)[0] == 0 for it in ready)

    def sync(self, values: Json) -> str | None:
        """Applies each wave once the one before is healthy. Returns why it has failed."""
        ordered = sorted(self.render(values), key=sync_position)
        for _, wave in itertools.groupby(ordered, sync_position):
            items = list(wave)
            status, output = self.apply(items)
            if status != 0:
                return output
            for item in items:
                name = item["metadata"]["name"]
                if item["kind"] == "Job" and not self.has_job_succeeded(name):
                    return f"the job {name} has failed"
                if item["kind"] == "StatefulSet":
                    until("the rollout", self.release.is_rolled_out, 180)
                if item == CLIENT:
                    until("a healthy client", self.is_client_healthy)
        self.release.values = values
        return None


def specifications(release: Release) -> list[Json]:
    paths = [f"{CORE}/services", f"{CORE}/configmaps", f"{APPS}/statefulsets"]
    items = [release.api.get(BUDGET), *(it for at in paths for it in release.api.get(at)["items"])]
    return [it.get("spec") or it["data"] for it in items]


def gitops(release: Release) -> None:
    scratch = release.helm.scratch
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}}
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "brokers"}}
    others: list[Json] = [secret | {"stringData": issue_certificate(scratch, 1)}, account]
    application = Application(release, [*others, CLIENT])
    assert (failure := application.sync(VALUES)) is None, failure
    print("ok: the first sync, which also creates the Secret, the service account and a client")
    tls = {"security.protocol": "SSL", "ssl.ca.location": str(scratch / "ca.crt")}
    load = release.start_load(tls | {"bootstrap.servers": f"{NAME}.{DOMAIN}:9092"})

    with release.scenario("a sync that changes a fixed value changes nothing"):
        before = specifications(release)
        for change in FIXED_CHANGES:
            failure = application.sync(VALUES | change)
            assert failure and f"{NAME}-fixed-values" in failure, f"{change}: {failure}"
            assert specifications(release) == before and not release.api.items(JOBS), change
    with release.scenario("a wrong first record of the fixed values changes no node"):
        record_wrong_values(application)
    with release.scenario("kubectl applies all but the StatefulSet, and a pod restarts"):
        apply_rejected_changes(application)
    with release.scenario("a scale-down without its job keeps the broker and its records"):
        assert (failure := application.sync(VALUES | {"replicas": 4})) is None, failure
        until("a move", lambda: release.report("cluster info")["brokers"][3]["replicas"], 60)
        scale_down_selectively(application)
    with release.scenario("a sync decommissions a broker before it deletes its pod"):
        assert (failure := application.sync(VALUES)) is None, failure
        assert len(release.report("cluster info")["brokers"]) == 3
        assert release.milena("topic consume alone --exit") == "kept\n"
    with release.scenario("a sync starts the brokers while their client is down", min_in_sync=0):
        for ordinal in range(3):
            release.take_down(ordinal)
        application.kubectl.run("scale", f"statefulset/{NAME}", "--replicas=0")
        until("the end of all brokers", release.is_rolled_out)
        release.kubelet.held.clear()
        assert (failure := application.sync(VALUES)) is None, failure
    release.check_nodes()
    load.verify()


def record_wrong_values(application: Application) -> None:
    release, record = application.release, f"{CORE}/configmaps/{NAME}-fixed-values"
    before = list(release.nodes().values())
    # An earlier release of the chart has not created this.
    release.api.expect("DELETE", record)
    failure = application.sync(VALUES | {"storage": {"size": "30Gi"}})
    assert failure and "updates to statefulset spec" in failure, failure
    failure = application.sync(VALUES)
    assert failure and f"{NAME}-fixed-values" in failure, failure
    release.api.expect("DELETE", record)
    assert (failure := application.sync(VALUES)) is None, failure
    assert before == list(release.nodes().values()), "a pod was replaced"


def scale_down_selectively(application: Application) -> None:
    """Removes the pod of the only replica of a partition, and starts it again."""
    release = application.release
    release.milena("topic create alone --partitions 1 --replication-factor 1")
    release.milena("topic move alone --to 3")
    produce = "echo kept | milena topic produce alone"
    assert release.pod(0).sandbox.attempt("/bin/bash", "-c", produce)[0] == 0
    sets = [it for it in application.render(VALUES) if it["kind"] == "StatefulSet"]
    assert application.apply(sets)[0] == 0
    until("the end of the pod", release.is_rolled_out)
    status, health = release.pod(0).sandbox.attempt("milena", "cluster", "health")
    assert status != 0 and "alone-0" in health and "Start node 3" in health, health
    assert application.sync(VALUES) == f"the job {NAME}-scale-down has failed"
    assert "nothing was changed" in release.job_log("scale-down")
    application.kubectl.run("scale", f"statefulset/{NAME}", "--replicas=4")
    release.values = VALUES | {"replicas": 4}


def apply_rejected_changes(application: Application) -> None:
    release = application.release
    for change in [{"replicas": 1}, WITHOUT_TLS]:
        status, output = application.apply(application.render(VALUES | change))
        assert status != 0 and "updates to statefulset spec" in output, output
        pods = [pod.pod["metadata"]["labels"] for pod in release.nodes().values()]
        selectors = [it["spec"]["selector"] for it in release.api.get(f"{CORE}/services")["items"]]
        for selector in [*selectors, release.api.get(BUDGET)["spec"]["selector"]["matchLabels"]]:
            assert all(selector.items() <= it.items() for it in pods), f"{selector} lacks pods"
        if "replicas" in change:
            assert not application.has_job_succeeded(f"{NAME}-scale-down")
            assert "which is a voter" in release.job_log("scale-down")
    application.kubectl.run("delete", "jobs", "--all", "--cascade=foreground")
    evicted = release.pod(1)
    until("the eviction is allowed", lambda: release.evict(1) == 201)
    release.until_replaced(evicted)
