"""The manual's restore of a cluster from its bucket, with TLS and users."""

import json

from control_plane import CHART, CORE
from kubelet import DOMAIN
from load import TOPIC
from machine import Json, until
from release import NAME, Release
from secure import PASSWORD, VALUES, create_prerequisites

URL = VALUES["tieredStorage"]["url"]
KEPT = ["tls", "auth", "tieredStorage", "schemaRegistry", "extraVolumes", "extraVolumeMounts"]
COMMON: Json = {key: VALUES[key] for key in KEPT} | {
    "config": {
        "milena.zookeeper.listeners": "127.0.0.1:2181",
        "milena.zookeeper.allow.unauthenticated": "true",
    }
}


def remove(release: Release) -> None:
    """Uninstalls the chart, and deletes the volumes of its nodes."""
    release.helm.run("uninstall", NAME)
    until("the end of all pods", lambda: not release.api.items(f"{CORE}/pods"), 90)
    claims = f"{CORE}/persistentvolumeclaims"
    for name in release.api.items(claims).keys() - {"tier"}:
        release.api.expect("DELETE", f"{claims}/{name}")
    until("the end of the claims", lambda: release.api.items(claims).keys() == {"tier"})


def saved_cluster_id(release: Release) -> str:
    return str(release.report(f"restore {URL} --dry-run")["old_cluster_id"])


def restore(release: Release) -> None:
    scratch = release.kubelet.machine.scratch
    create_prerequisites(release, scratch)
    release.install(COMMON | {"manifest": VALUES["manifest"]})
    load = release.start_load(
        {
            "bootstrap.servers": f"{NAME}.{DOMAIN}:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(scratch / "ca.crt"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "app",
            "sasl.password": PASSWORD,
        }
    )
    load.verify()
    release.milena("zookeeper set /limit 100")
    subjects = release.report("schema list")
    release.milena("tier flush")
    old_id = saved_cluster_id(release)
    remove(release)

    before = release.pod(0)
    mistyped = COMMON | {"restore": {"clusterId": "mistyped"}}
    release.helm.run("install", NAME, CHART, "--no-hooks", values=mistyped)
    release.until_replaced(before)
    log = release.pod(0).sandbox.log
    until("a rejection", lambda: f"the bucket has cluster {old_id}" in log.read_text())
    assert not any(it.is_ready for it in release.nodes().values()), "an empty cluster serves"
    remove(release)
    print("ok: a wrong cluster id restores nothing")

    # The users and ACLs that the client needs can only come from the bucket.
    auth = {"nodeSecret": VALUES["auth"]["nodeSecret"]}
    release.install(COMMON | {"auth": auth, "restore": {"clusterId": old_id}})
    load.verify()
    assert release.milena("zookeeper get /limit", 1).strip() == "100"
    assert release.report("schema list") == subjects, "the schemas differ"

    def has_all_replicas() -> bool:
        [topic] = json.loads(release.milena(f"topic describe {TOPIC} --json"))
        return all(len(partition["isr"]) == 3 for partition in topic["partitions"])

    until("three replicas", has_all_replicas)
    release.check_nodes()
    print("ok: restore")

    new_id = release.report("cluster info")["cluster_id"]
    until("the new id in the bucket", lambda: saved_cluster_id(release) == new_id)
    lost = release.pod(0)
    release.take_down(0)
    release.api.expect("DELETE", f"{CORE}/persistentvolumeclaims/data-{lost.name}")
    release.api.expect("DELETE", lost.path)
    release.until_replaced(lost)
    release.kubelet.held.clear()
    until("the pod is ready", lambda: release.pod(0).is_ready)
    release.until_settled()
    release.milena("tier flush")
    assert release.report("cluster info")["cluster_id"] == saved_cluster_id(release) == new_id
    load.verify()
    print("ok: a pod that loses its volume afterwards joins, and does not restore again")
