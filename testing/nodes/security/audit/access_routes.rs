//! Users, quotas, ACL presets and the explanation of a denial, over REST and on the command line.

use milena_harness::command::CommandLine;
use milena_harness::process::broker::until;
use milena_harness::rest_client::Reply;
use serde_json::{Value, json};

use super::caller_fixture::{ADMIN, AuditedNode, PASSWORD};

fn call(node: &AuditedNode, user: &str, method: &str, path: &str, body: &Value) -> Reply {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    node.call(user, method, &format!("{}{path}", node.base), &body)
}

fn get(node: &AuditedNode, path: &str) -> Value {
    let response = call(node, ADMIN, "GET", path, &Value::Null);
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.json()
}

#[test]
fn a_user_is_created_gets_a_new_password_and_is_deleted() {
    let node = AuditedNode::start(&[]);
    let status =
        |password| Reply::read(node.send(("carol", password), "GET", "/v3/clusters", "")).status;
    let new = json!({"user_name": "carol", "password": PASSWORD, "iterations": 5000});
    assert_eq!(call(&node, ADMIN, "POST", "/users", &new).status, 201);
    assert_eq!(status(PASSWORD), 200);
    assert_eq!(call(&node, ADMIN, "POST", "/users", &new).status, 400, "the user exists");
    let changed = call(&node, ADMIN, "PUT", "/users/carol/password", &json!({"password": "next"}));
    assert_eq!(changed.status, 204, "{}", changed.body);
    assert_eq!((status("next"), status(PASSWORD)), (200, 401));
    let credentials = json!([
        {"mechanism": "SCRAM-SHA-256", "iterations": 5000},
        {"mechanism": "SCRAM-SHA-512", "iterations": 5000},
    ]);
    assert_eq!(get(&node, "/users/carol")["credentials"], credentials);
    assert_eq!(get(&node, "/users")["data"][0]["credentials"], credentials);
    assert_eq!(node.json("user list")[0]["credentials"], credentials);
    assert_eq!(call(&node, ADMIN, "DELETE", "/users/carol", &Value::Null).status, 204);
    for method in ["GET", "DELETE"] {
        assert_eq!(call(&node, ADMIN, method, "/users/carol", &Value::Null).status, 404);
    }
    assert!(node.events().iter().all(|event| !event.to_string().contains(PASSWORD)));
}

#[test]
fn invalid_users_are_rejected_without_repeating_the_password() {
    let node = AuditedNode::start(&[]);
    for new in [
        json!({"user_name": "carol", "password": ""}),
        json!({"user_name": "", "password": PASSWORD}),
        json!({"user_name": "carol", "password": PASSWORD, "iterations": 4_000_000_000_u32}),
        json!({"user_name": "carol", "password": PASSWORD, "mechanism": "PLAIN"}),
        json!({"user_name": "carol", "password": "x", "iterations": PASSWORD}),
    ] {
        let response = call(&node, ADMIN, "POST", "/users", &new);
        assert_eq!(response.status, 400, "{new}: {}", response.body);
        assert!(!response.body.contains(PASSWORD), "{}", response.body);
    }
    assert_eq!(get(&node, "/users")["data"], json!([]));
}

#[test]
fn quotas_are_set_and_removed_as_the_command_line_shows_them() {
    let node = AuditedNode::start(&[]);
    let clients = json!({"user": "bob", "client-id": null});
    let alter = |limits: Value, validate_only: bool| {
        let body = json!({"clients": clients, "limits": limits, "validate_only": validate_only});
        call(&node, ADMIN, "POST", "/quotas:alter", &body).status
    };
    assert_eq!(alter(json!({"producer_byte_rate": 1024}), true), 204);
    assert_eq!(get(&node, "/quotas")["data"], json!([]));
    assert_eq!(alter(json!({"producer_byte_rate": 1024}), false), 204);
    let expected = json!({"clients": clients, "limits": {"producer_byte_rate": 1024.0}});
    let listed = &get(&node, "/quotas")["data"][0];
    assert_eq!(json!({"clients": listed["clients"], "limits": listed["limits"]}), expected);
    assert_eq!(node.json("quota list"), json!([expected]));
    assert_eq!(alter(json!({"speed": 1}), false), 400);
    assert_eq!(alter(json!({"producer_byte_rate": null}), false), 204);
    assert_eq!(get(&node, "/quotas")["data"], json!([]));
}

#[test]
fn presets_create_the_same_acls_as_the_command_line() {
    let node = AuditedNode::start(&[]);
    let acls_of = |user: &str| {
        let listed = node.json(&format!("acl list {user}"));
        listed.to_string().replace(&format!("User:{user}"), "")
    };
    node.run("acl add alice --producer --topic t --txn x --prefixed");
    node.run("acl add alice --consumer --topic u --group g --host 10.0.0.0/8");
    let mut producer = json!({
        "principal": "bob", "preset": "PRODUCER", "topics": ["t"], "transactional_ids": ["x"],
        "is_prefixed": true, "validate_only": true,
    });
    let preview = call(&node, ADMIN, "POST", "/acls:grant", &producer).json();
    assert_eq!(preview["data"].as_array().map(Vec::len), Some(5), "{preview}");
    assert_eq!(acls_of("bob"), "[]");
    producer["validate_only"] = false.into();
    let mut consumer = json!({
        "principal": "User:bob", "preset": "CONSUMER", "topics": ["u"], "host": "10.0.0.0/8",
    });
    assert_eq!(call(&node, ADMIN, "POST", "/acls:grant", &consumer).status, 400, "no group");
    consumer["groups"] = json!(["g"]);
    for grant in [producer, consumer] {
        assert_eq!(call(&node, ADMIN, "POST", "/acls:grant", &grant).status, 200);
    }
    assert_eq!(acls_of("bob"), acls_of("alice"));
}

#[test]
fn following_an_explanation_lifts_the_denial() {
    let node = AuditedNode::start(&[]);
    node.create("orders");
    node.run("acl add * write --topic ord --prefixed --deny");
    let record = json!({"value": {"type": "STRING", "data": "v"}});
    let is_produced = || {
        call(&node, "alice", "POST", "/topics/orders/records", &record).json()["error_code"] == 200
    };
    assert!(!is_produced());
    let path = "/acls:explain?principal=alice&host=127.0.0.1&operation=WRITE&resource_type=TOPIC\
                &resource_name=orders";
    let denial = get(&node, path);
    assert_eq!((&denial["is_allowed"], &denial["reason"]), (&json!(false), &json!("ACL")));
    assert_eq!(denial["acls_to_delete"], json!([denial["acl"]]));
    let check = "acl check alice write --topic orders --host 127.0.0.1";
    let checked = node.json(check);
    for field in ["is_allowed", "rule", "acls_to_delete", "acl_to_create"] {
        assert_eq!(checked[0][field], denial[field], "{field}");
    }
    let text = node.run(check);
    assert!(text.contains("remove DENY User:* WRITE on TOPIC:PREFIXED:ord"), "{text}");
    assert!(text.contains("add ALLOW User:alice WRITE on TOPIC:LITERAL:orders"), "{text}");
    node.run("acl remove * write --topic ord --prefixed --deny");
    assert_eq!(get(&node, path)["reason"], "DEFAULT_DENY");
    node.administer("/acls", &denial["acl_to_create"]);
    until("alice may produce", is_produced);
    assert_eq!(get(&node, path)["acl"], denial["acl_to_create"]);
}

#[test]
fn reading_access_settings_needs_a_permission_on_the_cluster() {
    let node = AuditedNode::start(&[]);
    for (path, operation) in [
        ("/acls:explain?principal=alice&operation=ALTER&resource_type=CLUSTER", "DESCRIBE"),
        ("/quotas", "DESCRIBE_CONFIGS"),
    ] {
        let denied = call(&node, "alice", "GET", path, &Value::Null);
        assert_eq!(denied.status, 403, "{path}: {}", denied.body);
        assert!(denied.body.contains(operation), "{}", denied.body);
        node.allow("alice", operation, "CLUSTER", "kafka-cluster");
        assert_eq!(call(&node, "alice", "GET", path, &Value::Null).status, 200, "{path}");
    }
    for path in ["/users", "/users/carol"] {
        assert_eq!(call(&node, "bob", "GET", path, &Value::Null).status, 403, "{path}");
    }
}
