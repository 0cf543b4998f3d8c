//! Many requests together cannot make the metadata outgrow a node's memory.

use milena_harness::process::Connection;
use milena_harness::process::broker::{
    BROKER, Broker, GROUP, alter, alter_request, create, create_request, delete_topic, new_topic,
};
use milena_harness::process::cluster::{Cluster, FindBy, made};
use milena_protocol::error_code::ErrorCode;

const LIMIT: &str = "milena.client.state.max.bytes";
/// Half of it is for the metadata.
const ONE_MIB: &str = "milena.client.state.max.bytes=1048576";
const REJECTED: ErrorCode = ErrorCode::POLICY_VIOLATION;

/// Creates topics until one is rejected, and returns the message.
fn flood(connection: &mut Connection) -> String {
    let rejected = (0..40).find_map(|index| {
        let request = create_request([new_topic(&format!("t{index}"), 5, 1, &[])]);
        connection.ask(&request, 7).topics.pop().filter(|it| !it.error_code.is_none())
    });
    let rejected = rejected.expect("a rejection");
    assert_eq!(rejected.error_code, REJECTED);
    rejected.error_message.expect("a message").to_string()
}

#[test]
fn a_flood_of_metadata_is_rejected_while_others_and_the_operator_go_on() {
    let mut broker = Broker::start(&[ONE_MIB]);
    let connection = &mut broker.connection;
    let message = flood(connection);
    assert!(message.contains("512.0 KiB") && message.contains("delete unused topics"), "{message}");
    let setting = [("consumer.session.timeout.ms", "50000")];
    let rejected = (0..100).find_map(|index| {
        let request = alter_request(GROUP, &format!("g{index}"), &setting);
        connection.ask(&request, 1).responses.pop().filter(|it| !it.error_code.is_none())
    });
    assert!(rejected.unwrap().error_message.unwrap().contains("delete unused topics"));
    assert_eq!(made(connection, "automatic").error_code, REJECTED);
    let other = connection.ask_as("other", &alter_request(GROUP, "other", &setting), 1);
    assert_eq!(other.responses[0].error_code, ErrorCode::NONE);

    assert_eq!(alter(connection, BROKER, "", &[(LIMIT, "1000")]), ErrorCode::NONE);
    let own = create(connection, "__consumer_offsets", 1, &[]);
    assert_eq!((own, delete_topic(connection, "t0")), (ErrorCode::NONE, ErrorCode::NONE));
    assert_eq!(alter(connection, BROKER, "", &[(LIMIT, "100000000")]), ErrorCode::NONE);
    assert_eq!(create(connection, "later", 5, &[]), ErrorCode::NONE);
}

#[test]
fn a_dedicated_controller_keeps_to_the_memory_of_the_brokers() {
    let mut cluster = Cluster::split(1, 1, FindBy::Voters, &[]);
    cluster.until_live(&[2]);
    cluster.node(2).set(ONE_MIB.to_owned());
    cluster.node(2).restart();
    cluster.until_live(&[2]);
    let message = flood(&mut cluster.connect());
    assert!(message.contains("Node 2"), "{message}");
}
