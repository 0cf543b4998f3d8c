//! ACLs on a running node: an administrator sets them with `milena acl` and over HTTP, and they are
//! enforced for authenticated users.

use milena_harness::command::{CommandLine, assert_exit, stdout, succeeded};
use milena_harness::group_client::write_in_open_transaction;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::cluster::free_ports;
use milena_harness::process::shell::Shell;
use milena_harness::rest_client::Rest;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER, HTTP, SASL_LISTENERS};
use serde_json::{Value, json};

fn is_allowed(permissions: &Value, operation: &str) -> bool {
    let mut permissions = permissions.as_array().unwrap().iter();
    permissions.find(|right| right["operation"] == operation).unwrap()["is_allowed"] == true
}

#[test]
fn users_may_do_what_entries_allow() {
    const PRODUCE: &str = "topic produce orders";
    const CONSUME: &str = "topic consume orders --group billing -o beginning -c 1";
    let node = Shell::start();
    node.run("topic create orders");
    assert!(node.run("acl list").contains("`milena acl add`"));
    assert_exit(&node.output_as("alice", PRODUCE), 1, &["`milena acl add`"]);

    node.run("acl add alice --producer --topic orders");
    node.run("acl add bob --consumer --topic ord --group bill --prefixed");
    succeeded(node.output_as("alice", PRODUCE));
    assert_eq!(succeeded(node.output_as("bob", CONSUME)), "from alice\n");
    assert!(!node.output_as("alice", CONSUME).status.success());
    assert!(!node.output_as("bob", "acl list").status.success());

    let node = node.kill_and_restart();
    let entries = node.json("acl list --topic orders");
    assert_eq!(entries.as_array().unwrap().len(), 5, "{entries}");
    assert!(node.output_as("alice", PRODUCE).status.success());
    node.run("acl remove alice --producer --topic orders");
    assert!(!node.output_as("alice", PRODUCE).status.success());
    node.assert_fails("acl remove alice --producer --topic orders", &["no matching ACLs"]);
}

#[test]
fn an_asterisk_as_the_user_resource_means_all_users() {
    let node = Shell::start();
    node.run("acl add alice create-tokens --user *");
    assert!(is_allowed(&node.json("acl check alice --user bob"), "CREATE_TOKENS"));
    node.run("acl add alice all --deny --user * --token *");
    assert!(!is_allowed(&node.json("acl check alice --user bob"), "CREATE_TOKENS"));
}

/// An abort in one partition would let the producer commit the rest.
#[test]
fn a_transaction_with_a_hidden_id_is_not_listed_as_hanging() {
    const LIST: &str = "txn list --hanging --open-for 0";
    let node = Shell::with_topic("t");
    write_in_open_transaction(&mut node.node.connect(), "payments-1", "t", now_ms());
    node.run("acl add alice read --topic *");
    assert_exit(&node.output_as("alice", LIST), 1, &["DESCRIBE on the cluster"]);
    node.run("acl add alice alter --cluster");
    let assert_denied = || assert_exit(&node.output_as("alice", LIST), 1, &["all transactional"]);
    assert_denied();
    node.run("acl add alice describe --txn *");
    assert_eq!(succeeded(node.output_as("alice", LIST)), "there are no hanging transactions\n");
    node.run("acl add alice describe --txn payments --prefixed --deny");
    assert_denied();
}

/// Below the balancer's level, the command itself finds the broker's replicas.
#[test]
fn a_broker_with_a_hidden_topic_is_not_reported_as_drained() {
    let node = Shell::start_with(&["milena.initial.version=0"]);
    node.run("topic create orders");
    node.run("acl add alice all --cluster");
    let assert_fails = |why| assert_exit(&node.output_as("alice", "cluster drain 1"), 1, &[why]);
    assert_fails("DESCRIBE on all topics");
    node.run("acl add alice describe --topic *");
    assert_fails("orders-0");
    node.run("acl add alice describe --topic ord --prefixed --deny");
    assert_fails("DESCRIBE on all topics");
}

/// The check reports the same decision that the node makes, and the ACL responsible for it.
#[test]
fn check_says_who_may_do_what_and_why() {
    let node = Shell::start();
    node.run("acl add alice read write --topic orders");
    node.run("acl add * write --topic ord --prefixed --deny");
    let permissions = node.json("acl check alice --topic orders");
    let allowed = ["READ", "DESCRIBE", "WRITE", "DELETE"].map(|it| is_allowed(&permissions, it));
    assert_eq!(allowed, [true, true, false, false], "{permissions}");
    assert_eq!(
        node.run("acl check alice write --topic orders"),
        "RESOURCE  NAME    PRINCIPAL   OPERATION  ALLOWED  RULE\n\
         TOPIC     orders  User:alice  WRITE      no       \
         DENY User:* WRITE on TOPIC:PREFIXED:ord from *\n\
         \nTo allow WRITE on TOPIC orders:\n  remove DENY User:* WRITE on TOPIC:PREFIXED:ord\n"
    );
    let all = node.run("acl check --topic orders");
    assert!(all.contains("User:ANONYMOUS") && all.contains("super user"), "{all}");
    assert!(all.contains("every other user"), "{all}");
}

/// A forwarded request must not run with the permissions of the forwarding broker.
#[test]
fn forwarded_changes_are_decided_for_their_client() {
    let quorum = free_ports(1)[0];
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{quorum}");
    let listeners = format!("{SASL_LISTENERS},CONTROLLER://127.0.0.1:{quorum}");
    let controllers = "controller.listener.names=CONTROLLER";
    let controller = Shell::start_with(&["node.id=1", &listeners, controllers, &voters]);
    let broker = Shell::start_with(&["node.id=2", "process.roles=broker", controllers, &voters]);
    controller.run("acl add alice create --topic orders");
    for line in ["topic create secrets", "acl add alice all --topic *"] {
        assert_exit(&broker.output_as("alice", line), 1, &["`milena acl add`"]);
    }
    succeeded(broker.output_as("alice", "topic create orders"));
    assert_eq!(broker.json("topic list").as_array().unwrap().len(), 1);
}

/// The log names the user and request of each denial, and the user who changed an ACL. A client
/// that repeats a denied request must not fill the disk with log lines.
#[test]
fn denials_and_changes_are_in_the_log() {
    let node = Shell::start();
    node.run("cluster loggers set milena_broker::security=info");
    node.run("acl add alice read --topic orders");
    for _ in 0..3 {
        assert!(!node.output_as("bob", "acl list").status.success());
    }
    node.run("topic create orders --partitions 1");
    node.run("group seek readers --topic orders --to end --dry-run");
    node.run("group seek readers --topic orders --to end");
    node.run("acl remove alice");
    until("the changes are logged", || node.log().contains("removed"));
    let log = node.log();
    let lines = |part: &str| log.lines().filter(|line| line.contains(part)).collect::<Vec<_>>();
    assert_eq!(lines("denied").len(), 1, "{log}");
    for part in ["User:bob", "127.0.0.1", "DESCRIBE", "CLUSTER:LITERAL:kafka-cluster"] {
        assert!(lines("denied")[0].contains(part), "{part}: {log}");
    }
    let change = "ALLOW User:alice READ on TOPIC:LITERAL:orders from *";
    assert_eq!(lines(change).len(), 2, "{log}");
    assert!(lines(change).iter().all(|line| line.contains("User:ANONYMOUS")), "{log}");
    assert_eq!(lines("offsets of orders reset in 1 partition").len(), 1, "{log}");
    assert!(!log.contains("pw"), "{log}");
}

/// Auditors need not collect the logs of all nodes, and also see what a user did over HTTP.
#[test]
fn the_audit_topic_has_denials_and_changes() {
    let node =
        Shell::start_with(&["milena.audit.topic=audit", HTTP, "http.authentication=optional"]);
    node.run("acl add alice create --topic orders");
    assert!(node.output_as("alice", "topic create orders").status.success());
    assert!(!node.output_as("bob", "topic produce orders").status.success());
    node.run("topic delete orders");
    let mut events = Vec::<Value>::new();
    until("the topic has the last change", || {
        let read = stdout(&node.output("topic consume audit --exit"));
        events = read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        events.iter().any(|event| event["change"] == "deleted")
    });
    let output = |event: &Value| {
        let fields = ["event", "principal", "host", "api", "resource"];
        fields.map(|field| event[field].as_str().unwrap_or_default().to_owned())
    };
    let output: Vec<_> = events.iter().map(output).collect();
    let orders = "TOPIC:LITERAL:orders";
    for (event, user, api) in [
        ("changed", "User:ANONYMOUS", "CreateAcls"),
        ("changed", "User:alice", "CreateTopics"),
        ("denied", "User:bob", "Metadata"),
        ("changed", "User:ANONYMOUS", "DeleteTopics"),
    ] {
        let expected = [event, user, "127.0.0.1", api, orders].map(str::to_owned);
        assert!(output.contains(&expected), "{expected:?}: {events:?}");
    }
}

/// Tools for Confluent's API can manage ACLs.
#[test]
fn entries_are_managed_over_http() {
    let rest = Rest::start_with(&[AUTHORIZER, ANONYMOUS_ADMIN, "http.authentication=optional"]);
    let entry = |principal: &str, operation: &str| {
        json!({
            "resource_type": "TOPIC", "resource_name": "a b", "pattern_type": "PREFIXED",
            "principal": principal, "host": "*", "operation": operation, "permission": "ALLOW",
        })
    };
    let created = rest.call("POST", &rest.at("/acls"), &entry("User:a", "READ").to_string());
    assert_eq!((created.status, &*created.body), (201, ""));
    let location = created.header("location").unwrap().to_owned();
    let batch = json!({ "data": [entry("User:a", "WRITE"), entry("User:b", "WRITE")] });
    assert_eq!(rest.call("POST", &rest.at("/acls:batch"), &batch.to_string()).status, 204);

    let only = location.split_once("/v3").unwrap().1;
    let (status, found) = rest.get(&format!("/v3{only}"));
    assert_eq!((status, found["data"].as_array().unwrap().len()), (200, 1), "{found}");
    let acl = &found["data"][0];
    assert_eq!(acl["metadata"]["self"], *location);
    for (field, value) in entry("User:a", "READ").as_object().unwrap() {
        assert_eq!(acl[field], *value, "{field}");
    }
    let matching = rest.at("/acls?resource_type=topic&resource_name=a%20bc&pattern_type=MATCH");
    assert_eq!(rest.get(&matching).1["data"].as_array().unwrap().len(), 3);

    let some = "resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY&principal=User:a";
    let deleted = rest.call("DELETE", &rest.at(&format!("/acls?{some}")), "");
    assert_eq!(deleted.status, 200);
    assert_eq!(deleted.json()["data"].as_array().unwrap().len(), 2);
    assert_eq!(rest.get(&rest.at("/acls")).1["data"].as_array().unwrap().len(), 1);
    let senseless = entry("alice", "READ").to_string();
    assert_eq!(rest.call("POST", &rest.at("/acls"), &senseless).status, 400);
}
