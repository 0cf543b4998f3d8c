//! Operators' commands reach their features, through a broker that has a separate controller.

use milena_admin::balance::{self, BalanceCommand};
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_harness::command::assert_contains;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{Cluster, FindBy, made};
use milena_reports::command::{self, CaCommand, Command, RestoreTopic, SkipDamaged};

#[test]
fn commands_reach_their_features() {
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    cluster.until_live(&[2]);
    let broker = cluster.node(2).process();
    let options = ClientOptions::new(&broker.address);
    until("the topic", || made(&mut broker.connect(), "orders").error_code.is_none());

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let admin = Admin::new(runtime.block_on(Client::connect(options)).unwrap());
    let execute = |command| runtime.block_on(command::execute(&admin, &command));
    let topic = || "orders".to_owned();
    execute(Command::Balance(BalanceCommand::Pin { topic: topic(), is_pinned: true })).unwrap();
    until("the pin", || {
        runtime.block_on(balance::report(&admin)).unwrap().pinned_topics == ["orders"]
    });

    let restore = |name| Command::RestoreTopic(RestoreTopic { name, id: String::new() });
    let skip = SkipDamaged { broker: 2, topic: topic(), partition: 0, offsets: 0..1 };
    for (command, expected) in [
        (Command::Ca(CaCommand::Revoke { node_id: 9 }), "does not run with --secure"),
        (Command::SkipDamaged(skip), "orders-0 has no unrepairable damage"),
        (restore(topic()), "'orders' already exists"),
        (restore("gone".to_owned()), "No such deleted topic 'gone'"),
    ] {
        assert_contains(&execute(command).unwrap_err().to_string(), &[expected]);
    }
}
