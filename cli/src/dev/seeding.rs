//! Creates the user, the topics and the schemas that the arguments name.

use std::fs;
use std::path::Path;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::{Connection, ConnectionOptions};
use milena_protocol::api::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::error_code::ErrorCode;

use super::arguments::Dev;
use super::command;
use super::security::{PASSWORD, USER};
use crate::output::CliResult;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Seeds a cluster whose nodes serve. Afterwards a client finds the result through any node.
/// `nodes` has their PLAINTEXT addresses.
pub async fn seed(arguments: &Dev, nodes: &[String], directory: &Path) -> CliResult {
    let bootstrap = nodes.join(",");
    // The default replication factor depends on the number of brokers.
    await_agreement(nodes).await?;
    if arguments.security_protocol.has_sasl() {
        add_user(nodes, directory).await?;
    }
    for file in &arguments.apply {
        command::load_file(&["apply", "--file"], file, &bootstrap).await?;
    }
    for (subject, file) in &arguments.schema {
        command::load_file(
            &["schema", "register", "--yes", "--", subject.as_str()],
            file,
            &bootstrap,
        )
        .await?;
    }
    if !arguments.topic.is_empty() {
        let client = Client::connect(ClientOptions::new(&bootstrap)).await?;
        for (name, created) in Admin::new(client).create_topics(&arguments.topic, false).await? {
            if let Err(error) = created
                && error.code != ErrorCode::TOPIC_ALREADY_EXISTS
            {
                return Err(error.of(format!("topic {name}")).into());
            }
        }
    }
    await_agreement(nodes).await
}

/// Adds the SCRAM user unless kept data has it, and waits until each node knows it.
async fn add_user(nodes: &[String], directory: &Path) -> CliResult {
    let request = DescribeUserScramCredentialsRequest { users: None };
    let mut is_added = false;
    for node in nodes {
        let connection = Connection::open(node, ConnectionOptions::default()).await?;
        while !connection.ask(&request).await?.results.iter().any(|it| &*it.user == USER) {
            if !is_added {
                let file = directory.join("password");
                fs::write(&file, PASSWORD)?;
                command::load_file(&["user", "add", USER, "--password-file"], &file, node).await?;
                fs::remove_file(file)?;
                is_added = true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        is_added = true;
    }
    Ok(())
}

/// Waits until each node reports all brokers at their current addresses, and as many partitions as
/// the others.
async fn await_agreement(nodes: &[String]) -> CliResult {
    if nodes.len() == 1 {
        return Ok(());
    }
    let mut connections = Vec::new();
    for node in nodes {
        connections.push(Connection::open(node, ConnectionOptions::default()).await?);
    }
    loop {
        let mut counts: Vec<Option<usize>> = Vec::new();
        for connection in &connections {
            let metadata =
                connection.ask(&MetadataRequest { topics: None, ..Default::default() }).await?;
            let brokers: Vec<_> =
                metadata.brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
            let has_all = nodes.iter().all(|node| brokers.contains(node));
            counts
                .push(has_all.then(|| metadata.topics.iter().map(|it| it.partitions.len()).sum()));
        }
        if counts.iter().all(|count| count.is_some() && *count == counts[0]) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
