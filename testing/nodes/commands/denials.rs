//! A denied command names the permission that lets it succeed.

use milena_harness::command::{CommandLine, assert_exit};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;

/// Checks that a command of bob's names a permission, and succeeds once an ACL grants just that.
fn assert_needs(shell: &Shell, line: &str, permission: &str, acl: &str) {
    until("bob has lost the previous ACL", || !shell.output_as("bob", line).status.success());
    assert_exit(&shell.output_as("bob", line), 1, &[&format!("this needs {permission}")]);
    shell.run(&format!("acl add bob {acl}"));
    until(line, || shell.output_as("bob", line).status.success());
    shell.run(&format!("acl remove bob {acl}"));
}

/// Starts a node with the topic `t`, which bob may only describe.
fn with_visible_topic() -> Shell {
    let shell = Shell::with_topic("t");
    shell.run("acl add bob describe --topic t");
    until("bob sees the topic", || {
        shell.output_as("bob", "topic list").stdout.starts_with(b"TOPIC")
    });
    shell
}

#[test]
fn commands_name_their_permission() {
    let shell = Shell::with_topic("t");
    for (line, permission, acl) in [
        ("topic create new", "CREATE on the topic", "create --topic new"),
        ("topic produce t", "WRITE on the topic", "write --topic t"),
        ("topic consume t -e", "READ on the topic", "read --topic t"),
        ("topic trim t --before 1", "DELETE on the topic", "delete --topic t"),
        ("group seek g --topic t --to end", "READ on the group", "read --topic t --group g"),
        ("group delete g", "DELETE on the group", "delete --group g"),
        ("user list", "DESCRIBE on the cluster", "describe --cluster"),
        ("quota list", "DESCRIBE_CONFIGS on the cluster", "describe-configs --cluster"),
    ] {
        assert_needs(&shell, line, permission, acl);
    }
}

#[test]
fn a_producer_that_may_only_describe_its_topic_is_not_sent_to_the_cluster() {
    let shell = with_visible_topic();
    assert_needs(&shell, "topic produce t", "WRITE on the topic", "write --topic t");
}

/// Otherwise it would discard an endless input without a message.
#[test]
fn a_denied_producer_stops_when_it_stops_reporting_failures() {
    let shell = with_visible_topic();
    let output = shell.output_as_with_input("bob", "topic produce t", "x\n".repeat(20));
    assert_exit(&output, 1, &["the rest was not sent"]);
}

#[test]
fn a_queue_is_not_created_in_part() {
    let shell = Shell::start();
    shell.run("acl add bob all --topic dlq. --group q --prefixed");
    for (queue, granted, denied) in
        [("q1", "describe-configs", "reading q1"), ("q2", "read", "the settings of topic q2")]
    {
        shell.run(&format!("acl add bob create describe {granted} --topic {queue}"));
        shell.until_prints("acl list", queue);
        let output = shell.output_as("bob", &format!("queue create {queue}"));
        assert_exit(&output, 1, &[denied, "this needs CREATE, DESCRIBE_CONFIGS and READ"]);
        assert!(!shell.run("topic list").contains(queue));
    }
}

#[test]
fn dead_letters_name_their_permissions() {
    let shell = Shell::with_topic("t");
    let (list, send_back) = ("topic dead-letters t", "topic dead-letters t --send-back");
    assert_exit(&shell.output_as("bob", list), 1, &["this needs READ on the dead-letter topic"]);
    shell.run("acl add bob all --topic *");
    until(list, || shell.output_as("bob", list).status.success());
    assert_exit(&shell.output_as("bob", send_back), 1, &["this needs WRITE on the transactional"]);
}

#[test]
fn export_and_apply_name_their_permission() {
    let shell = with_visible_topic();
    shell.write("new", "[[topic]]\nname = 'new'\n");
    shell.write("grow", "[[topic]]\nname = 't'\npartitions = 2\n");
    for (line, permission, acl) in [
        ("export --only topics", "DESCRIBE_CONFIGS on the topic", "describe-configs --topic t"),
        ("export --only acls", "DESCRIBE on the cluster", "describe --cluster"),
        ("export --only quotas", "DESCRIBE_CONFIGS on the cluster", "describe-configs --cluster"),
        ("apply -f new", "CREATE on the topic", "create --topic new"),
        ("apply -f grow", "ALTER on the topic", "alter --topic t"),
    ] {
        assert_needs(&shell, line, permission, acl);
    }
}

#[test]
fn apply_explains_a_topic_that_exists_but_is_hidden() {
    let shell = Shell::with_topic("t");
    shell.run("acl add bob create --topic t");
    shell.write("file", "[[topic]]\nname = 't'\n");
    until("the explanation", || {
        let error = shell.output_as("bob", "apply -f file").stderr;
        String::from_utf8_lossy(&error).contains("comparing it needs DESCRIBE on the topic")
    });
}
