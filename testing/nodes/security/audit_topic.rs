//! The audit topic of a cluster.

use std::collections::HashSet;

use milena_harness::command::{CommandLine, stdout};
use milena_harness::process::broker::{create, delete_topics_request, until, until_some};
use milena_harness::process::cluster::{Cluster, FindBy, made, quorum, topic};
use milena_harness::rest_client::metric;
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::delete_topics::DeleteTopicsRequest;
use milena_protocol::error_code::ErrorCode;
use serde_json::Value;

const SETTING: &str = "milena.audit.topic=audit";

/// Waits for a topic's creation event in the audit topic, and returns it.
fn creation(cluster: &Cluster, name: &str) -> Value {
    event(cluster, &format!("TOPIC:LITERAL:{name}"), "")
}

/// Waits for an event of a resource whose change has this prefix.
fn event(cluster: &Cluster, resource: &str, prefix: &str) -> Value {
    let is_wanted = |event: &Value| {
        event["resource"] == resource
            && event["change"].as_str().is_some_and(|change| change.starts_with(prefix))
    };
    until_some("the event is in the topic", || {
        let read = stdout(&cluster.output("topic consume audit --exit"));
        read.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).find(is_wanted)
    })
}

#[test]
fn a_compacted_topic_gets_every_event_under_its_own_key() {
    let cluster = Cluster::alone(&[SETTING]);
    let mut connection = cluster.connect();
    assert!(create(&mut connection, "audit", 1, &[("cleanup.policy", "compact")]).is_none());
    assert!(create(&mut connection, "orders", 1, &[]).is_none());
    creation(&cluster, "orders");
    let keys = cluster.run("topic consume audit --exit --format %k,");
    let keys: Vec<&str> = keys.trim().split_terminator(',').map(str::trim).collect();
    assert!(keys.len() > 1, "{keys:?}");
    assert_eq!(keys.iter().collect::<HashSet<_>>().len(), keys.len(), "{keys:?}");
}

#[test]
fn health_fails_while_the_topic_rejects_events() {
    let cluster = Cluster::alone(&[SETTING, HTTP]);
    let node = cluster.up().next().unwrap().process();
    assert!(create(&mut cluster.connect(), "audit", 1, &[("max.message.bytes", "100")]).is_none());
    until("health names the cause", || {
        let health = cluster.output("cluster health --json");
        !health.status.success() && stdout(&health).contains("MESSAGE_TOO_LARGE")
    });
    assert_eq!(metric(node, r#"milena_job_failing{name="audit topic"}"#), 1.0);
    cluster.run("topic alter audit --yes --set max.message.bytes=1000000");
    creation(&cluster, "audit");
    until("health passes", || cluster.succeeds("cluster health"));
    assert!(metric(node, r#"milena_job_last_success_seconds{name="audit topic"}"#) > 1e9);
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
    cluster.until_in_sync("audit", 3);
}

/// Requests the deletion of a topic while the active controller, or else its followers, are
/// frozen. Returns the event that says `possibly`.
fn unconfirmed_deletion(is_leader_frozen: bool, resource: &str) -> Value {
    let settings = [SETTING, STABLE_LEADERS, "controller.quorum.fetch.timeout.ms=4000"];
    let cluster = Cluster::split(3, 1, FindBy::Voters, &settings);
    let mut connection = cluster.connect();
    assert!(create(&mut connection, "t", 1, &[]).is_none());
    creation(&cluster, "t");
    let quorum = quorum(&mut connection);
    for voter in quorum.current_voters {
        if (voter.replica_id == quorum.leader_id) == is_leader_frozen {
            cluster.up().find(|node| node.id == voter.replica_id.0).unwrap().process().pause();
        }
    }
    connection
        .send(&DeleteTopicsRequest { timeout_ms: 30_000, ..delete_topics_request(&["t"]) }, 5);
    event(&cluster, resource, "possibly")
}

#[test]
fn a_forwarded_change_without_a_response_is_audited() {
    assert_eq!(unconfirmed_deletion(true, "CLUSTER:LITERAL:kafka-cluster")["api"], "DeleteTopics");
}

#[test]
fn a_change_that_a_deposed_controller_has_appended_is_audited() {
    assert_eq!(unconfirmed_deletion(false, "TOPIC:LITERAL:t")["change"], "possibly deleted");
}

#[test]
fn a_group_deletion_that_is_committed_after_its_timeout_is_audited() {
    let settings = [SETTING, "offsets.topic.num.partitions=1", "offsets.commit.timeout.ms=500"];
    let cluster = Cluster::split(1, 3, FindBy::Voters, &settings);
    assert!(create(&mut cluster.connect(), "t", 1, &[]).is_none());
    until("the group exists", || cluster.succeeds("group seek g --topic t --to beginning"));
    cluster.until_propagated();
    let leader = made(&mut cluster.connect(), "__consumer_offsets").partitions[0].leader_id.0;
    let (coordinator, followers): (Vec<_>, Vec<_>) =
        cluster.brokers().partition(|node| node.id == leader);
    followers.iter().for_each(|node| node.process().pause());
    let request = DeleteGroupsRequest { groups_names: vec!["g".into()] };
    let response = coordinator[0].connect().ask(&request, 2);
    assert_eq!(response.results[0].error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    followers.iter().for_each(|node| node.process().resume());
    event(&cluster, "GROUP:LITERAL:g", "possibly deleted");
}
