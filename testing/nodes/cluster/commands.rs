//! Operators' commands reach their features, also past nodes that do not have ExecuteCommand.

use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use milena_admin::balance::{self, BalanceCommand};
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_harness::command::assert_contains;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{free_ports, made};
use milena_harness::process::{Process, read_frame};
use milena_protocol::api::Request;
use milena_protocol::api::execute_command::ExecuteCommandRequest;
use milena_reports::command::{self, CaCommand, Command, RestoreTopic, SkipDamaged};

/// Starts a node behind a proxy, whose address it advertises.
fn start_node(
    directory: &tempfile::TempDir,
    name: &str,
    (proxy, is_old): (TcpListener, bool),
    more: &[&str],
) -> Process {
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let listeners = format!("listeners={name}://{address}");
    let advertised = format!("advertised.listeners={name}://{}", proxy.local_addr().unwrap());
    thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            let Ok(node) = TcpStream::connect(&address) else { continue };
            for (from, to) in [(&client, &node), (&node, &client)] {
                let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || copy_frames(from, to, is_old));
            }
        }
    });
    let own = [&listeners, &advertised, "controller.listener.names=CONTROLLER"];
    Process::start(directory.path(), &[&own, more].concat())
}

/// With `is_old`, replaces the key of ExecuteCommand with an unknown one, as it is to an earlier
/// release: in ApiVersions and in envelopes. Four zeros follow it in both.
fn copy_frames(mut from: TcpStream, mut to: TcpStream, is_old: bool) -> io::Result<()> {
    let [high, low] = ExecuteCommandRequest::NUMBER.to_be_bytes();
    loop {
        let mut frame = read_frame(&mut from)?;
        let length = (frame.len() as u32).to_be_bytes();
        let key = frame.windows(6).position(|it| it == [high, low, 0, 0, 0, 0]);
        // Ports and checksums in other frames can look the same.
        let is_envelope = frame.starts_with(&[0, 58]);
        let is_api_list = frame.windows(6).any(|it| it == [0, 18, 0, 0, 0, 5]);
        if let Some(key) = key.filter(|_| is_old && (is_envelope || is_api_list)) {
            frame[key] += 1;
        }
        to.write_all(&[&length, &frame[..]].concat())?;
    }
}

/// Sends each kind of command to a broker that has a separate controller.
fn check_commands(is_old_broker: bool, is_old_controller: bool) {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let proxy = || TcpListener::bind("127.0.0.1:0").unwrap();
    let quorum = proxy();
    let voters = format!("controller.quorum.voters=1@{}", quorum.local_addr().unwrap());
    let settings = ["process.roles=controller", "node.id=1", "milena.initial.version=3", &voters];
    let _controller =
        start_node(&directories[0], "CONTROLLER", (quorum, is_old_controller), &settings);
    let clients = proxy();
    let options = ClientOptions::new(&clients.local_addr().unwrap().to_string());
    let settings = ["process.roles=broker", "node.id=2", &voters];
    let broker = start_node(&directories[1], "PLAINTEXT", (clients, is_old_broker), &settings);
    until("the topic", || made(&mut broker.connect(), "orders").error_code.is_none());

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let admin = Admin::new(runtime.block_on(Client::connect(options)).unwrap());
    let connection = runtime.block_on(admin.client().any()).unwrap();
    assert_eq!(connection.version_of::<ExecuteCommandRequest>().is_err(), is_old_broker);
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

#[test]
fn commands_reach_their_features() {
    check_commands(false, false);
}

#[test]
fn a_client_sends_settings_to_a_broker_without_the_api() {
    check_commands(true, false);
}

#[test]
fn a_broker_forwards_settings_to_a_controller_without_the_api() {
    check_commands(false, true);
}
