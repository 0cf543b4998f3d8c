//! Leader elections of partitions on an operator's request (KIP-183, KIP-460).

use milena_protocol::api::elect_leaders::{ElectLeadersRequest, ElectLeadersTopicPartitions};

use super::ask::Admin;
use super::described_group::{TopicPartition, by_topic};
use crate::error::{ClientError, Refused};

/// Which replica may be elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The preferred leader: the first replica of the assignment, if it is in sync.
    Preferred,
    /// Any live replica, if the partition has no leader. Records that this replica lacks are lost.
    Unclean,
}

impl Election {
    fn number(self) -> i8 {
        match self {
            Self::Preferred => 0,
            Self::Unclean => 1,
        }
    }
}

/// The result for each partition.
pub type ElectedPartitions = Vec<(TopicPartition, Result<(), Refused>)>;

impl Admin {
    /// Elects leaders for the given partitions, or for all partitions with `None`. With `None`, the
    /// response may omit partitions that need no election; a named partition that needs none fails
    /// with ELECTION_NOT_NEEDED.
    ///
    /// # Errors
    /// When the controller does not respond, or rejects the whole request.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<ElectedPartitions, ClientError> {
        let topic_partitions = partitions.map(|partitions| {
            let topic = |(topic, partitions)| ElectLeadersTopicPartitions { topic, partitions };
            by_topic(partitions).into_iter().map(topic).collect()
        });
        let request = ElectLeadersRequest {
            election_type: election.number(),
            topic_partitions,
            timeout_ms: self.timeout_ms(),
        };
        let connection = self.client.controller().await?;
        // Version 0 has no election type: it would elect preferred leaders.
        let version = connection.version_of::<ElectLeadersRequest>()?;
        if version < 1 && election != Election::Preferred {
            return Err(connection.unsupported::<ElectLeadersRequest>());
        }
        let response = connection.ask(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("the election"))?;
        let results = response.replica_election_results.iter().flat_map(|topic| {
            topic.partition_result.iter().map(|one| {
                let place = (topic.topic.to_string(), one.partition_id);
                (place, Refused::check(one.error_code, one.error_message.as_deref()))
            })
        });
        Ok(results.collect())
    }
}
