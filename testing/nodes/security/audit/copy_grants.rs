//! The brokers copy records for a user only while that user could copy them.

use milena_harness::command::{CommandLine, outcome};
use milena_harness::process::broker::{alter_request, until, until_some};
use serde_json::json;

use super::caller_fixture::{ADMIN, AuditedNode};

const TOPIC: i8 = 2;
const GROUP: i8 = 32;

fn set_as_alice(node: &AuditedNode, kind: i8, name: &str, setting: (&str, &str)) {
    let response = node.connect_as("alice").ask(&alter_request(kind, name, &[setting]), 1);
    assert!(response.responses[0].error_code.is_none(), "{response:?}");
}

fn until_health_reports(node: &AuditedNode, text: &str) {
    until(text, || outcome(node.output("cluster health")).1.contains(text));
}

#[test]
fn due_records_wait_while_the_user_who_set_the_target_may_not_write_to_it() {
    let node = AuditedNode::start(&[]);
    node.create("due");
    node.run("topic create jobs --partitions 1 --config milena.schedule.max.ms=60000");
    for (operation, topic) in [("ALTER_CONFIGS", "jobs"), ("READ", "jobs"), ("WRITE", "due")] {
        node.allow("alice", operation, "TOPIC", topic);
    }
    set_as_alice(&node, TOPIC, "jobs", ("milena.schedule.target", "due"));
    node.run_with_input("topic produce jobs", "first\n");
    until("the first copy", || node.records("due").len() == 1);

    node.run("acl remove alice write --topic due");
    node.run_with_input("topic produce jobs", "second\n");
    until_health_reports(&node, "lacks Write");
    assert_eq!(node.records("due").len(), 1);

    node.run("topic alter jobs --set milena.schedule.target=due");
    until("the second copy", || node.records("due").len() == 2);
}

#[test]
fn dead_letters_wait_while_the_user_who_set_their_topic_may_not_read_the_jobs() {
    let node = AuditedNode::start(&[]);
    node.run("queue create jobs --group workers --partitions 1");
    for (operation, kind, name) in [
        ("ALTER_CONFIGS", "GROUP", "workers"),
        ("READ", "GROUP", "workers"),
        ("READ", "TOPIC", "jobs"),
        ("WRITE", "TOPIC", "dlq.jobs"),
    ] {
        node.allow("alice", operation, kind, name);
    }
    set_as_alice(&node, GROUP, "workers", ("errors.deadletterqueue.topic.name", "dlq.jobs"));
    node.run("acl remove alice read --topic jobs");
    node.run_with_input("topic produce jobs", "secret\n");
    let receive = format!("{}/share-groups/workers/records:receive", node.base);
    let receipt = until_some("the job", || {
        let jobs = node.call(ADMIN, "POST", &receive, r#"{"topic_name":"jobs"}"#).json();
        jobs["data"][0].get("receipt").cloned()
    });
    let rejection = json!({"receipts": [receipt], "action": "reject"});
    node.administer("/share-groups/workers/records:acknowledge", &rejection);
    until_health_reports(&node, "lacks Read on the source topic");
    assert!(node.records("dlq.jobs").is_empty());

    node.allow("alice", "READ", "TOPIC", "jobs");
    until("the dead letter", || node.records("dlq.jobs").len() == 1);
}
