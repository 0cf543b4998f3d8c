//! The `console` blocks of these pages succeed and print what the page shows.

use milena_harness::registry_client::REGISTRY;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};

use super::markdown::Page;
use super::session::Session;

#[test]
fn the_quick_start_works() {
    Session::single_node(&[]).follow(&Page::read("docs/start/quick-start.md"));
}

#[test]
fn the_command_line_examples_work() {
    Session::single_node(&[]).follow(&Page::read("docs/reference/command-line.md"));
}

#[test]
fn the_topics_as_code_examples_work() {
    Session::single_node(&[]).follow(&Page::read("docs/reference/topics-as-code.md"));
}

#[test]
fn the_schema_examples_work() {
    Session::single_node(&[REGISTRY]).follow(&Page::read("docs/develop/schema-registry.md"));
}

#[test]
fn the_queue_examples_work() {
    Session::single_node(&[]).follow(&Page::read("docs/develop/queues.md"));
}

#[test]
fn the_transaction_and_conditional_append_examples_work() {
    Session::single_node(&[]).follow(&Page::read("docs/develop/clients.md"));
}

#[test]
fn the_lock_and_znode_examples_work() {
    Session::with_zookeeper_listener().follow(&Page::read("docs/develop/locks.md"));
}

#[test]
fn the_acl_and_quota_examples_work() {
    let session = Session::single_node(&[AUTHORIZER, ANONYMOUS_ADMIN]);
    session.follow(&Page::read("docs/secure/security.md"));
}

#[test]
fn the_operations_examples_work_on_the_three_node_cluster() {
    let session = Session::three_nodes();
    for page in [
        "docs/operate/upgrade.md",
        "docs/operate/monitoring.md",
        "docs/operate/durability.md",
        "docs/operate/disk-failures.md",
        "docs/operate/reassignment.md",
    ] {
        session.run_successfully("until milena cluster health; do sleep 0.5; done");
        session.follow(&Page::read(page));
    }
}

#[test]
fn the_decommission_example_works() {
    let mut session = Session::three_nodes();
    session.add_node();
    session.run_successfully("until milena cluster health --brokers 4; do sleep 0.5; done");
    session.follow(&Page::read("docs/operate/decommission.md"));
}
