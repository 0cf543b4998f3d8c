//! Creates the topics and schemas that the arguments name.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::{Connection, ConnectionOptions};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::error_code::ErrorCode;
use milena_reports::dev::cluster::DevCluster;

use super::arguments::Dev;
use super::command;
use crate::output::CliResult;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Seeds a cluster whose nodes serve. Afterwards a client finds the result through any node.
pub async fn seed(arguments: &Dev, cluster: &DevCluster) -> CliResult {
    // The default replication factor depends on the number of brokers.
    await_agreement(cluster).await?;
    for file in &arguments.apply {
        command::load_file(&["apply", "--file"], file, cluster).await?;
    }
    for (subject, file) in &arguments.schema {
        command::load_file(&["schema", "register", "--yes", "--", subject.as_str()], file, cluster)
            .await?;
    }
    if !arguments.topic.is_empty() {
        let client = Client::connect(ClientOptions::new(&cluster.bootstrap_servers)).await?;
        for (name, created) in Admin::new(client).create_topics(&arguments.topic, false).await? {
            if let Err(error) = created
                && error.code != ErrorCode::TOPIC_ALREADY_EXISTS
            {
                return Err(error.of(format!("topic {name}")).into());
            }
        }
    }
    await_agreement(cluster).await
}

/// Waits until each node reports all brokers at their current addresses, and as many partitions as
/// the others.
async fn await_agreement(cluster: &DevCluster) -> CliResult {
    if cluster.nodes.len() == 1 {
        return Ok(());
    }
    let mut connections = Vec::new();
    for node in &cluster.nodes {
        connections.push(Connection::open(&node.address, ConnectionOptions::default()).await?);
    }
    loop {
        let mut counts: Vec<Option<usize>> = Vec::new();
        for connection in &connections {
            let metadata =
                connection.ask(&MetadataRequest { topics: None, ..Default::default() }).await?;
            let brokers: Vec<_> =
                metadata.brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
            let has_all = cluster.nodes.iter().all(|node| brokers.contains(&node.address));
            counts
                .push(has_all.then(|| metadata.topics.iter().map(|it| it.partitions.len()).sum()));
        }
        if counts.iter().all(|count| count.is_some() && *count == counts[0]) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
