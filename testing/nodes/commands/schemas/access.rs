//! How commands find the registry, and with which credentials.

use milena_harness::command::{CommandLine, assert_exit, milena_line, stderr, stdout, succeeded};
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::process::secure_node::SecureNode;
use milena_harness::process::shell::Shell;
use milena_harness::registry_client::REGISTRY;

use super::fixture::{ORDER, start};
use crate::mock_server::{MockServer, response};

#[test]
fn a_consumer_decodes_with_the_permissions_for_its_topic_alone() {
    let shell = start();
    shell.run("topic create t");
    shell.run("schema register t-value order.avsc");
    shell.run("schema register wages-value next.avsc");
    shell.run_with_input("topic produce t --encode", r#"{"item": "tea"}"#);
    shell.run("acl add bob read --topic t");
    let as_bob = |line: &str| shell.output_as("bob", line);
    until("bob decodes", || {
        stdout(&as_bob("topic consume t -e --decode")) == "{\"item\":\"tea\"}\n"
    });
    assert!(!succeeded(as_bob("schema list")).contains("wages"));
    assert_exit(
        &as_bob("schema get wages-value"),
        1,
        &["Describe on the topic 'wages'", "acl add"],
    );
    assert_exit(&as_bob("schema register t-value next.avsc"), 1, &["Write on the topic 't'"]);
    assert_exit(&as_bob("export --only schemas"), 0, &["that you may not describe"]);
}

#[test]
fn a_secure_cluster_needs_no_further_credentials() {
    let listener = "milena.schema.registry.listeners=https://127.0.0.1:0";
    let node = SecureNode::founder(&["--set", listener]);
    node.run_with_input("schema register t-value", ORDER);
    assert!(succeeded(node.output_as("admin.properties", "schema list")).contains("t-value"));
}

#[test]
fn another_broker_than_the_bootstrap_one_may_have_the_listener() {
    let directory = tempfile::tempdir().unwrap();
    let first = Process::start(&directory.path().join("1"), &[]);
    first.assert_fails("schema list", &["milena.schema.registry.listeners", "--schema-registry"]);
    let _second = Process::join(&first.address, &directory.path().join("2"), &[REGISTRY]);
    until("the second broker is found", || first.succeeds("schema list"));
    first.run_with_input("schema register t-value", ORDER);
}

/// Runs `schema list` against a server that denies it. Returns the request's head and the error.
fn denied_request(properties: impl Fn(&str) -> String) -> (String, String) {
    let body = r#"{"error_code": 401, "message": "wrong password hush"}"#;
    let server = MockServer::start(None, move |_, _| response(401, &[], body));
    let url = server.url("");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, properties(&url)).unwrap();
    let mut command = milena_line(&format!("schema list --schema-registry {url} --command-config"));
    let error = stderr(&command.arg(file.path()).output().unwrap());
    assert!(error.contains("status 401"), "{error}");
    (server.requests()[0].head.to_ascii_lowercase(), error)
}

#[test]
fn a_url_gets_only_the_credentials_that_are_meant_for_it() {
    let own = |url: &str| format!("schema.registry.url={url}\nbasic.auth.user.info=app:hush\n");
    let (head, error) = denied_request(own);
    assert!(head.contains("authorization: basic") && !error.contains("hush"), "{head}\n{error}");
    let of_cluster = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                      sasl.username=app\nsasl.password=hush\n";
    let (head, _) = denied_request(|url| own(&format!("{url}/other")) + of_cluster);
    assert!(!head.contains("authorization"), "{head}");
}

#[test]
fn an_export_without_a_registry_says_that_it_omits_schemas() {
    let shell = Shell::start();
    assert_eq!(stderr(&shell.output("export")), "");
    shell.run("topic create _schemas");
    assert_exit(&shell.output("export"), 0, &["are not exported"]);
    assert_exit(&shell.output("export --only schemas"), 1, &["milena.schema.registry.listeners"]);
}
