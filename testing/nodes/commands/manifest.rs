//! `milena apply` and `milena export`.

use milena_harness::command::{CommandLine, assert_exit, succeeded};
use milena_harness::process::broker::until;
use milena_harness::process::shell::Shell;

use crate::commands::records::windows_files;

const MATCHES: &str = "the cluster already matches the file\n";
const FILE: &str = r#"# The shop.
[[topic]]
name = "orders"
partitions = 2
config.retention.ms = "7d"
config."cleanup.policy" = ["compact", "delete"]
config.min.cleanable.dirty.ratio = 1.0

[[acl]]
principal = "grün \"a\\b\""
consumer = true
topics = ["orders"]
groups = ["billing"]

[[acl]]
principal = "*"
operations = ["delete"]
topics = ["pay-"]
prefixed = true
deny = true
host = "10.0.0.7"

[[quota]]
user = "alice"
default_client_id = true
limits = { producer_byte_rate = "1MiB", request_percentage = 12.5 }
"#;

/// Starts a node and applies [`FILE`], which is `shop.toml`.
fn applied() -> Shell {
    let shell = Shell::start();
    shell.write("shop.toml", FILE);
    assert!(shell.run("apply -f shop.toml").ends_with("7 changes made\n"));
    until("the file is applied", || shell.run("apply -f shop.toml --dry-run") == MATCHES);
    shell
}

#[test]
fn a_dry_run_lists_the_changes_and_makes_none() {
    let shell = Shell::start();
    let before = shell.run("export");
    let plan = shell.run_with_input("apply -f - --dry-run", FILE);
    assert!(plan.starts_with("add     topic orders: 2 partitions, "), "{plan}");
    assert!(plan.contains("retention.ms = 604800000"), "{plan}");
    assert!(plan.ends_with("7 changes to make; nothing was changed\n"), "{plan}");
    assert_eq!(shell.run("export"), before);
}

#[test]
fn default_partitions_beyond_the_limit_of_one_request_are_valid() {
    let shell = Shell::start_with(&["num.partitions=600"]);
    let file = Vec::from_iter((0..20).map(|at| format!("[[topic]]\nname = 't{at}'\n"))).concat();
    let plan = shell.run_with_input("apply -f - --dry-run", &file);
    assert!(plan.ends_with("20 changes to make; nothing was changed\n"), "{plan}");
}

#[test]
fn an_export_recreates_the_cluster() {
    let (source, copy) = (applied(), Shell::start());
    let exported = source.run("export");
    copy.run_with_input("apply -f -", &exported);
    until("the exports are equal", || copy.run("export") == exported);
    let again = copy.output_with_input("apply -f - --prune topics,configs,acls,quotas", FILE);
    assert_eq!(succeeded(again), MATCHES);
}

#[test]
fn windows_files_mean_the_same() {
    let shell = applied();
    for file in windows_files(FILE) {
        let output = shell.output_with_input("apply -f - --prune topics,configs,acls,quotas", file);
        assert_eq!(succeeded(output), MATCHES);
    }
}

#[test]
fn only_the_pruned_kinds_are_deleted() {
    let shell = applied();
    shell.run("topic create other _schemas");
    shell.run("topic alter orders --set segment.ms=1d");
    shell.run("acl add carol read --topic other");
    shell.run("quota set consumer_byte_rate=1000 --user carol");
    until("the quota is set", || shell.run("quota list").contains("carol"));
    assert_eq!(shell.run("apply -f shop.toml"), MATCHES);
    for (kind, deleted) in [
        ("configs", "setting of orders: segment.ms"),
        ("acls", "ACL ALLOW User:carol READ on TOPIC:LITERAL:other"),
        ("quotas", "quota of user carol: consumer_byte_rate"),
        ("topics", "topic other with all its records"),
    ] {
        let line = format!("apply -f shop.toml --prune {kind}");
        assert_eq!(shell.run(&line), format!("delete  {deleted}\n1 change made\n"));
        until("it is deleted", || shell.run(&format!("{line} --dry-run")) == MATCHES);
    }
    let empty = shell.output_with_input("apply -f - --prune topics", "");
    assert_exit(&empty, 2, &["has no [[topic]]"]);
}

#[test]
fn another_spelling_is_neither_a_change_nor_pruned() {
    let shell = Shell::start();
    let file = "[[topic]]\nname = 't'\nconfig.preallocate = 'TRUE'\nconfig.flush.messages = '+9'\n\
                [[quota]]\nip = '2001:DB8:0::1'\nlimits.connection_creation_rate = 5\n";
    shell.write("file.toml", file);
    shell.run("apply -f file.toml");
    until("a match", || shell.run("apply -f file.toml --prune quotas --dry-run") == MATCHES);
}

#[test]
fn an_empty_file_is_not_reported_as_a_match() {
    let output = Shell::start().run_with_input("apply -f -", "# Nothing yet.\n");
    assert!(output.starts_with("the file declares no topics"), "{output}");
}

#[test]
fn an_invalid_file_is_reported_with_its_line() {
    let shell = Shell::start();
    for (rest, expected) in [
        ("partitons = 3", "bad.toml:4: unknown field `partitons`"),
        ("partitions = \"3\"", "bad.toml:4: invalid type"),
        ("partitions 3", "bad.toml:4: "),
        ("partitions: 3", "must be TOML"),
        ("[[topic]]\nname = 'b.c'\n[[topic]]\nname = 'b_c'", "bad.toml:6: topics b.c and b_c"),
        ("config.\"retention.ms\" = \"7GB\"", "bad.toml:4: retention.ms must be a duration"),
        ("[[topic]]\nname = \"a\"", "bad.toml:4: topic a is already declared in line 2"),
        ("[[acl]]\nprincipal = \"a\"\noperations = [\"fly\"]", "bad.toml:4: unknown operation"),
        ("[[quota]]\nuser = \"a\"", "bad.toml:4: a quota needs limits"),
    ] {
        let [_, file, _] = windows_files(&format!("\n[[topic]]\nname = \"a\"\n{rest}\n"));
        shell.write("bad.toml", file);
        assert_exit(&shell.output("apply -f bad.toml"), 2, &[expected]);
    }
}

#[test]
fn one_rejected_change_prevents_all() {
    let shell = applied();
    let before = shell.run("export");
    let file = "[[topic]]\nname = 'a'\n[[topic]]\nname = 'b'\nconfig.no.such.key = 1\n\
                [[topic]]\nname = 'orders'\npartitions = 1\nreplication_factor = 2\n";
    let expected = ["-:3: ", "no.such.key", "-:6: ", "cannot be reduced", "--replicas 2"];
    assert_exit(&shell.output_with_input("apply -f -", file), 1, &expected);
    assert_eq!(shell.run("export"), before);
}

#[test]
fn a_user_applies_and_exports_only_what_is_permitted() {
    let shell = applied();
    shell.write("bob.toml", "[[topic]]\nname = 'bob-1'\n");
    let denied = shell.output_as("bob", "apply -f bob.toml");
    assert_exit(&denied, 1, &["bob.toml:1: ", "milena acl add"]);
    shell.run("acl add bob all --topic bob- --prefixed");
    until("bob may create it", || shell.output_as("bob", "apply -f bob.toml").status.success());
    let denied = shell.output_as("bob", "export");
    assert_exit(&denied, 1, &["milena acl add"]);
    assert_eq!(denied.stdout, b"");
    let own = succeeded(shell.output_as("bob", "export --only topics"));
    assert!(own.contains("bob-1") && !own.contains("orders"), "{own}");
}

#[test]
fn a_retention_without_its_unit_deletes_nothing() {
    let shell = applied();
    let before = shell.run("export");
    let apply = |setting: &str| {
        shell
            .output_with_input("apply -f - --yes", format!("[[topic]]\nname = 'orders'\n{setting}"))
    };
    for setting in ["config.retention.ms = 7", "config.retention.bytes = '500'"] {
        assert_exit(&apply(setting), 2, &["needs its unit"]);
    }
    assert_eq!(shell.run("export"), before);
    assert_exit(&apply("config.retention.ms = '7ms'"), 0, &["can delete records of topic"]);
}

#[test]
fn pruning_keeps_the_audit_topic() {
    let shell = Shell::start_with(&["milena.audit.topic=audit"]);
    shell.run("topic create other");
    until("the audit topic exists", || shell.run("topic list").contains("audit"));
    let pruned = shell.run_with_input("apply -f - --prune topics", "topic = []");
    assert_eq!(pruned, "delete  topic other with all its records\n1 change made\n");
}

#[test]
fn a_denial_that_cannot_match_is_rejected() {
    let shell = Shell::start();
    let apply = |principal: &str, rest: &str| {
        let file = format!("[[acl]]\nprincipal = '{principal}'\noperations = ['read']\n{rest}");
        shell.output_with_input("apply -f - --dry-run", file)
    };
    for (principal, resource) in [
        ("a", "topics = ['pii.*']"),
        ("a", "topics = ['pii.*']\nprefixed = true"),
        ("a", "topics = ['*']\nprefixed = true"),
        ("a", "topics = ['a,b']"),
        ("a", "groups = ['a, b']"),
        ("user:c", "topics = ['t']"),
        ("User: d", "topics = ['t']"),
        ("a, b", "topics = ['t']"),
        ("team-*", "topics = ['t']"),
        ("CN=a, O=b", "topics = ['t']"),
    ] {
        let denial = format!("{resource}\ndeny = true");
        assert_exit(&apply(principal, &denial), 2, &["-:1: ", "does not match"]);
        assert_exit(&apply(principal, resource), 0, &["warning", "does not match"]);
        let verbatim = format!("{}{principal}", if principal.contains(':') { "" } else { "User:" });
        assert_eq!(apply(&verbatim, &format!("{denial}\nverbatim = true")).stderr, b"");
    }
    for principal in ["*", r"CN=*.example.com,O=A\, Inc.", "ann@example.com"] {
        succeeded(apply(principal, "topics = ['*', 'a.b']\ndeny = true"));
    }
    assert_exit(&shell.output("acl add a read --topic pii.* --deny"), 2, &["does not match"]);
}

#[test]
fn pruning_keeps_an_acl_whose_host_has_another_spelling() {
    let shell = Shell::start();
    shell.run("acl add a read --topic t --deny --host 2001:db8:0:0:0:0:0:1");
    until("the ACL exists", || shell.run("acl list").contains("DENY"));
    let file = "[[acl]]\nprincipal = 'a'\noperations = ['read']\ntopics = ['t']\ndeny = true\n\
                host = '2001:db8::1'";
    assert_eq!(shell.run_with_input("apply -f - --prune acls", file), MATCHES);
}
