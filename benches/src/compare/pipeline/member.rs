//! A member of a pipeline's consumer group. A [`GroupConsumer`] keeps the membership and commits
//! offsets, while fetch sessions read the assigned partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use milena_client::ClientError;
use milena_client::client::{Client, Topics};
use milena_client::consumer::{ConsumerOptions, Key};
use milena_client::group::{CommittedOffset, GroupConsumer, GroupOptions, Subscription};
use milena_protocol::ids::NodeId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::fetch_session::{FetchSession, Positions};
use super::tally::Tally;

/// The default of Kafka's consumer.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The state that a member shares with its tasks and with the pipeline.
pub struct GroupMember {
    /// A client that no other member uses.
    pub client: Client,
    pub group: String,
    pub topics: Vec<String>,
    pub positions: Arc<Positions>,
    pub tally: Arc<Tally>,
    /// The number of partitions that the member reads.
    pub assigned: AtomicUsize,
}

impl GroupMember {
    /// Consumes until the task is dropped. An error fails the current run.
    pub async fn run(self: Arc<Self>) {
        let topics = Subscription::topics(self.topics.iter().map(String::as_str));
        let options = GroupOptions { auto_commit: None, ..GroupOptions::new(&self.group) };
        let mut consumer =
            GroupConsumer::join(&self.client, topics, options, ConsumerOptions::default());
        let (mut assignment, mut reader) = (BTreeSet::new(), JoinSet::new());
        let mut commit_at = Instant::now() + COMMIT_INTERVAL;
        loop {
            if let Err(error) = consumer.poll(POLL_INTERVAL).await {
                self.retry_or_fail(error).await;
            }
            if *consumer.assignment() != assignment {
                assignment = consumer.assignment().clone();
                for (topic, partition) in &assignment {
                    consumer.pause(topic, *partition);
                }
                reader.shutdown().await;
                reader.spawn(Arc::clone(&self).read(assignment.clone()));
                self.assigned.store(assignment.len(), Ordering::Relaxed);
            }
            if Instant::now() >= commit_at && !assignment.is_empty() {
                let offset = |key: &Key| (key.clone(), CommittedOffset::at(self.positions.of(key)));
                let offsets = assignment.iter().map(offset).collect();
                match consumer.commit_offsets(offsets).await {
                    Err(error) if !error.is_of_the_past() => self.retry_or_fail(error).await,
                    _ => {}
                }
                commit_at = Instant::now() + COMMIT_INTERVAL;
            }
        }
    }

    async fn read(self: Arc<Self>, assignment: BTreeSet<Key>) {
        loop {
            match self.read_from_leaders(&assignment).await {
                Ok(()) => return,
                Err(error) => self.retry_or_fail(error).await,
            }
        }
    }

    /// Returns only after an error, or if there are no partitions.
    async fn read_from_leaders(&self, assignment: &BTreeSet<Key>) -> Result<(), ClientError> {
        // New connections, because earlier ones may still wait for a response.
        let client = self.client.apart();
        let topics: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        client.refresh(Topics::Named(&topics), false).await?;
        let mut by_leader: BTreeMap<NodeId, Vec<Key>> = BTreeMap::new();
        for key in assignment {
            let leader = client.leader(&key.0, key.1).await?.node_id;
            by_leader.entry(leader).or_default().push(key.clone());
        }
        let (client, positions, tally) = (&client, &*self.positions, &*self.tally);
        let sessions = by_leader.into_iter().map(|(leader, partitions)| {
            FetchSession { client, leader, partitions, positions, tally }.run()
        });
        try_join_all(sessions).await.map(drop)
    }

    async fn retry_or_fail(&self, error: ClientError) {
        // The pipeline's own timeouts are longer than the client's.
        if !error.is_retriable() && !matches!(error, ClientError::GaveUp { .. }) {
            self.tally.fail(error);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
