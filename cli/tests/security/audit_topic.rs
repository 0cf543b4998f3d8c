//! The audit topic of a cluster.

use std::process::Command;

use milena_harness::milena;
use milena_harness::process::broker::{create, until};
use milena_harness::process::cluster::{Cluster, FindBy, topic};
use serde_json::Value;

const SETTING: &str = "milena.audit.topic=audit";

/// Waits for a topic's creation event in the audit topic, and returns it.
fn creation(cluster: &Cluster, name: &str) -> Value {
    let mut found = Value::Null;
    until("the event is in the topic", || {
        let broker = cluster.brokers().next().unwrap();
        let read = Command::new(milena())
            .args(["topic", "consume", "audit", "--exit"])
            .args(["--bootstrap", &broker.process().address])
            .output()
            .unwrap();
        let read = String::from_utf8(read.stdout).unwrap();
        let resource = format!("TOPIC:LITERAL:{name}");
        let mut events = read.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        found = events.find(|event| event["resource"] == *resource).unwrap_or_default();
        !found.is_null()
    });
    found
}

#[test]
fn events_reach_the_next_leader() {
    let mut cluster = Cluster::start(3, &[SETTING]);
    assert!(create(&mut cluster.connect(), "before", 1, &[]).is_none());
    creation(&cluster, "before");
    let audit = topic(&mut cluster.connect(), "audit");
    assert_eq!(audit.partitions[0].replica_nodes.len(), 3, "{audit:?}");
    cluster.node(audit.partitions[0].leader_id.0).kill();
    until("a topic is created", || create(&mut cluster.connect(), "after", 1, &[]).is_none());
    creation(&cluster, "after");
}

/// The active controller decides most changes, so they must be recorded even if it is not a broker.
#[test]
fn a_node_that_is_only_a_controller_writes_its_events() {
    let cluster = Cluster::split(1, 1, FindBy::Voters, &[SETTING]);
    assert!(create(&mut cluster.connect(), "orders", 1, &[]).is_none());
    assert_eq!(creation(&cluster, "orders")["node"], 1);
}

/// The events of a cluster that started with one node must survive the loss of that node.
#[test]
fn nodes_that_join_become_replicas_of_the_topic() {
    let mut cluster = Cluster::alone(&[SETTING]);
    assert!(create(&mut cluster.connect(), "before", 1, &[]).is_none());
    creation(&cluster, "before");
    cluster.grow(2, &[SETTING]);
    until("the topic has three copies", || {
        topic(&mut cluster.connect(), "audit").partitions[0].isr_nodes.len() == 3
    });
}
