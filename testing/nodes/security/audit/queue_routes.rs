//! Permissions and quotas of the HTTP workers of share groups.

use milena_harness::command::{CommandLine, assert_contains};
use milena_harness::process::broker::{until, until_some};
use milena_harness::rest_client::Reply;
use milena_protocol::api::acknowledge_receipts::{AcknowledgeReceiptsRequest, Receipt};
use milena_protocol::api::acquire_records::AcquireRecordsRequest;
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use super::caller_fixture::{ADMIN, AuditedNode, PASSWORD};

/// Starts a node with an empty queue that alice may read.
fn start() -> AuditedNode {
    let node = AuditedNode::start(&[
        "group.share.min.heartbeat.interval.ms=500",
        "group.share.heartbeat.interval.ms=500",
        "group.share.min.session.timeout.ms=1000",
        "group.share.session.timeout.ms=1000",
    ]);
    node.create("jobs");
    node.run("group config workers --set share.auto.offset.reset=earliest");
    node.allow("alice", "READ", "GROUP", "workers");
    node.allow("alice", "READ", "TOPIC", "jobs");
    node
}

fn produce(node: &AuditedNode) {
    node.administer("/topics/jobs/records", &json!({"value": {"type": "STRING", "data": "job"}}));
}

fn path(node: &AuditedNode, verb: &str) -> String {
    format!("{}/share-groups/workers/records:{verb}", node.base)
}

fn receive(node: &AuditedNode, user: &str) -> Reply {
    node.call(user, "POST", &path(node, "receive"), r#"{"topic_name":"jobs","max_wait_ms":0}"#)
}

fn accept(node: &AuditedNode, user: &str, receipt: &Value) -> Reply {
    node.call(user, "POST", &path(node, "acknowledge"), &json!({"receipts": [receipt]}).to_string())
}

fn receipt_of_alice(node: &AuditedNode) -> Value {
    produce(node);
    until_some("a record", || receive(node, "alice").json()["data"][0].get("receipt").cloned())
}

#[test]
fn a_worker_needs_read_on_the_group_and_the_topic_on_any_node() {
    let first = start();
    let node = first.grow();
    assert_contains(&receive(&node, "bob").body, &["40301", "on group workers"]);
    node.allow("bob", "READ", "GROUP", "workers");
    assert_contains(&receive(&node, "bob").body, &["40301", "on topic jobs"]);
    assert_eq!(accept(&node, "alice", &receipt_of_alice(&node)).status, 200);
}

#[test]
fn a_receipt_is_valid_only_for_its_user() {
    let node = start();
    let receipt = receipt_of_alice(&node);
    assert_contains(&accept(&node, ADMIN, &receipt).body, &["another group or user"]);
    assert_eq!(accept(&node, "alice", &receipt).status, 200);
}

#[test]
fn a_revoked_permission_ends_long_polls_and_receipts() {
    let node = start();
    let receipt = receipt_of_alice(&node);
    let body = r#"{"topic_name":"jobs","max_wait_ms":60000}"#;
    let waiting = node.send(("alice", PASSWORD), "POST", &path(&node, "receive"), body);
    let acls = "acls?resource_type=TOPIC&pattern_type=ANY&operation=ANY&permission=ANY";
    assert_eq!(node.call(ADMIN, "DELETE", &format!("{}/{acls}", node.base), "").status, 200);
    assert_eq!(Reply::read(waiting).status, 403);
    assert_eq!(accept(&node, "alice", &receipt).status, 403);
}

#[test]
fn received_records_count_towards_the_fetch_quota() {
    let node = start();
    node.run("quota set --user alice consumer_byte_rate=300");
    until("a wait", || {
        receipt_of_alice(&node);
        node.metric(r#"milena_throttled_requests_total{resource="Fetch"}"#) > 0
    });
}

#[test]
fn only_nodes_may_send_requests_on_behalf_of_workers() {
    let node = start();
    let (mut alice, denied) = (node.connect_as("alice"), ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    assert_eq!(alice.ask(&AcquireRecordsRequest::default(), 0).error_code, denied);
    let receipts = vec![Receipt::default()];
    let request = AcknowledgeReceiptsRequest { receipts, ..Default::default() };
    assert_eq!(alice.ask(&request, 0).results, [denied]);
}

#[test]
fn the_denial_of_a_target_names_the_missing_permissions() {
    let node = start();
    node.allow("alice", "ALTER_CONFIGS", "TOPIC", "jobs");
    let path = format!("{}/topics/jobs/configs/milena.schedule.target", node.base);
    let response = node.call("alice", "PUT", &path, r#"{"value":"due"}"#);
    assert_contains(&response.body, &["40301", "Write on the target"]);
}

#[test]
fn health_hides_the_name_of_a_missing_dead_letter_topic() {
    let node = start();
    node.run("group config workers --set errors.deadletterqueue.topic.name=dlq.secret");
    node.allow("alice", "DESCRIBE", "CLUSTER", "kafka-cluster");
    let reject = json!({"action": "reject", "receipts": [receipt_of_alice(&node)]});
    node.call("alice", "POST", &path(&node, "acknowledge"), &reject.to_string());
    let page = until_some("the finding", || {
        let page = node.call("alice", "GET", "/console", "").body;
        page.contains("cannot write its dead letters").then_some(page)
    });
    assert!(!page.contains("dlq.secret"), "{page}");
    node.until_prints("cluster health", "topic dlq.secret does not exist");
}

#[test]
fn a_topic_that_workers_have_left_does_not_hide_their_group() {
    let node = start();
    node.create("other");
    let body = json!({"topic_name": "other", "max_wait_ms": 0});
    node.administer("/share-groups/workers/records:receive", &body);
    until("alice may describe the group", || {
        receive(&node, "alice");
        node.call("alice", "GET", &format!("{}/share-groups/workers", node.base), "").status == 200
    });
}

#[test]
fn a_skip_needs_delete_on_the_group_and_is_audited_as_the_caller_on_any_node() {
    let first = start();
    produce(&first);
    let reset = json!({"topic_name": "jobs", "to": {"type": "EARLIEST"}});
    first.administer("/share-groups/workers/offsets:alter", &reset);
    let node = first.grow();
    let skip =
        || node.call("alice", "POST", &path(&node, "skip"), r#"{"topic_name":"jobs","offset":0}"#);
    assert_contains(&skip().body, &["40301", "DELETE on group workers"]);
    node.allow("alice", "DELETE", "GROUP", "workers");
    assert_eq!(skip().status, 200);
    let is_skip = |event: &Value| {
        event["principal"] == "User:alice"
            && event.to_string().contains("offset 0 of jobs-0 skipped")
    };
    until("the skip is audited", || first.events().iter().any(is_skip));
}
