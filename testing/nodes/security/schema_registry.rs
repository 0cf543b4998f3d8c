//! Authentication, ACLs and the audit log of the built-in schema registry.

use milena_harness::command::{CommandLine, stdout};
use milena_harness::process::broker::until;
use milena_harness::registry_client::{REGISTRY, call, call_as, schema};
use milena_harness::rest_client::{Reply, Rest, send_http};
use milena_harness::settings::AUTHORIZER;
use serde_json::{Value, json};

use super::login::basic_auth;

const SUPER_USERS: &str = "super.users=User:ANONYMOUS;User:admin";
const USERS: &str = "listener.name.http.plain.sasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_admin=\"pw\" user_writer=\"pw\" user_reader=\"pw\";";

#[test]
fn the_acls_of_a_topic_apply_to_its_subjects_and_are_audited() {
    let settings = [REGISTRY, AUTHORIZER, SUPER_USERS, USERS, "milena.audit.topic=audit"];
    let rest = Rest::launch(std::process::Command::new(milena_harness::milena()), &settings);
    let node = &rest.process;
    node.run("acl add writer --producer --topic orders");
    node.run("acl add reader --consumer --topic orders --group readers");
    let send =
        |user: &str, line: &str, body: Value| call_as(&basic_auth(user, "pw"), node, line, &body);
    for path in ["/subjects", "/readyz"] {
        assert!(call(node, &format!("GET {path}"))["error_code"].is_u64(), "{path}");
    }
    assert_eq!(send("ghost", "GET /subjects", Value::Null)["error_code"], 401);
    assert_eq!(send("writer", "POST /subjects/orders-value/versions", schema(1))["id"], 1);
    assert_eq!(send("admin", "POST /subjects/wages-value/versions", schema(2))["id"], 2);
    assert_eq!(send("reader", "GET /schemas/ids/1", Value::Null), schema(1));
    assert_eq!(send("reader", "GET /subjects", Value::Null), json!(["orders-value"]));
    for (user, line, body) in [
        ("reader", "GET /schemas/ids/2", Value::Null),
        ("reader", "POST /subjects/orders-value/versions", schema(3)),
        ("writer", "DELETE /subjects/orders-value", Value::Null),
        ("writer", "PUT /config", json!({"compatibility": "NONE"})),
    ] {
        assert_eq!(send(user, line, body)["error_code"], 40301, "{user}: {line}");
    }
    let events = [
        ["User:writer", "registered version 1 of subject orders-value with id 1"],
        ["User:reader", "TOPIC:LITERAL:wages"],
    ];
    until("the change and the denial are audited", || {
        let log = stdout(&node.output("topic consume audit --exit"));
        events.iter().all(|parts| log.lines().any(|line| parts.iter().all(|it| line.contains(it))))
    });
}

#[test]
fn an_empty_user_and_password_are_no_credentials() {
    let subjects = |rest: &Rest, password: &str| {
        call_as(&basic_auth("", password), &rest.process, "GET /subjects", &Value::Null)
    };
    let open = Rest::start_with(&[REGISTRY]);
    assert_eq!(subjects(&open, ""), json!([]));
    assert_eq!(subjects(&open, "pw")["error_code"], 401);
    let settings = [REGISTRY, AUTHORIZER, SUPER_USERS, USERS];
    let secured = Rest::launch(std::process::Command::new(milena_harness::milena()), &settings);
    assert_eq!(subjects(&secured, "")["error_code"], 401);
}

#[test]
fn the_console_decodes_with_the_schemas_that_the_registry_serves_to_the_user() {
    let settings = [REGISTRY, AUTHORIZER, SUPER_USERS, USERS];
    let rest = Rest::launch(std::process::Command::new(milena_harness::milena()), &settings);
    let node = &rest.process;
    node.run("topic create orders");
    node.run("acl add reader --consumer --topic orders --group readers");
    for (id, topic) in [(1, "orders"), (2, "wages")] {
        node.run_with_input(&format!("schema register {topic}-value"), schema(id).to_string());
        node.run_with_input("topic produce orders", [0, 0, 0, 0, id as u8, 84, b'\n']);
    }
    let page = page_for_reader(&rest, "topics/orders/records");
    assert!(page.contains("&quot;f1&quot;:42") && page.contains("permission Describe"), "{page}");
    assert!(!page.contains("&quot;f2&quot;") && !page.contains("wages"), "{page}");
}

#[test]
fn the_schemas_of_another_registry_need_the_permission_to_read_its_topic() {
    let settings = [AUTHORIZER, SUPER_USERS, USERS];
    let rest = Rest::launch(std::process::Command::new(milena_harness::milena()), &settings);
    rest.process.run("topic create _schemas --config cleanup.policy=compact");
    rest.process.run("topic create orders");
    rest.process.run("acl add reader --consumer --topic orders --group readers");
    rest.process.run_with_input("topic produce orders", [0, 0, 0, 0, 1, 84, b'\n']);
    for (path, expected) in [
        ("topics/orders/records", "permission to read _schemas"),
        ("schemas/orders-value", "registry is off"),
    ] {
        let page = page_for_reader(&rest, path);
        assert!(page.contains(expected), "{page}");
    }
}

fn page_for_reader(rest: &Rest, path: &str) -> String {
    let (login, path) = (basic_auth("reader", "pw"), format!("/console/{path}"));
    Reply::read(send_http(&rest.process, &login, ("GET", &path), "")).body
}
