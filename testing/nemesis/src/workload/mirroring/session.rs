//! A lane's requests to one cluster. Its link, topic and group share one name.

use std::sync::Arc;
use std::time::Duration;

use milena_admin::brokers::query_all_brokers;
use milena_client::admin::Admin;
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_client::group::CommittedOffset;
use milena_cluster::mirror::commands::MirrorCommand;
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::api::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use milena_protocol::ids::PartitionIndex;
use milena_reports::command::{Command, execute};
use milena_reports::mirror::{
    CheckRequest, CheckScope, MirrorsQuery, NodeLink, SourceCheck, SourceCheckQuery,
};
use milena_reports::status;

use super::invariants::{INPUT, OUTPUT, PartitionLog};
use crate::cluster::access::ClusterAccess;
use crate::operator::{Failure, retry, succeeded};
use crate::workload::comparison::fetch;

/// The time within which every step must succeed. A fault ends much earlier.
pub(super) const TIMEOUT: Duration = Duration::from_secs(150);
/// Longer than a broker may take to check a source.
const CHECK_TIMEOUT: Duration = Duration::from_secs(25);

/// One of the two clusters.
pub(super) struct Region {
    /// The user of the lanes.
    pub(super) user: ClusterAccess,
    /// The file with which the other cluster's links authenticate here.
    pub(super) link_file: String,
}

#[derive(Clone)]
pub(super) struct Session {
    pub(super) user: ClusterAccess,
    pub(super) admin: Admin,
    pub(super) name: Arc<str>,
    /// The settings of the other cluster's link to this one.
    pub(super) as_source: LinkSettings,
}

impl Session {
    pub(super) fn new(Region { user, link_file }: &Region, name: &str) -> Self {
        let mut options = user.client_options();
        options.patience = Duration::from_secs(2);
        options.connection.connect_timeout = Duration::from_secs(1);
        // A command that waits in a paused node must not outlast a whole cycle.
        options.connection.request_timeout = Duration::from_secs(3);
        let as_source = LinkSettings {
            bootstrap: user.bootstrap(),
            config_file: Some(link_file.clone()),
            topics: vec![name.to_owned()],
            groups: vec![name.to_owned()],
            ..LinkSettings::default()
        };
        let admin = Admin::new(Client::unconnected_over(options, user.transport()));
        Self { user: user.clone(), admin, name: name.into(), as_source }
    }

    /// Repeats a command until it is acknowledged, as an operator does.
    pub(super) async fn command(&self, command: MirrorCommand) -> Result<(), Failure> {
        let command = Command::Mirror(command);
        retry(TIMEOUT, async || Ok(execute(&self.admin, &command).await?)).await.map(drop)
    }

    /// Has a broker check the other cluster as the source of its link.
    pub(super) async fn check(
        &self,
        source: &Self,
        scope: CheckScope,
    ) -> Result<SourceCheck, Failure> {
        let (link, settings) = (self.name.to_string(), source.as_source.clone());
        let query = SourceCheckQuery::new(&CheckRequest { link, settings, scope });
        let mut options = self.admin.client().options().clone();
        options.connection.request_timeout = CHECK_TIMEOUT;
        let admin = Admin::new(Client::unconnected_over(options, self.user.transport()));
        let known = admin.client().refresh(Topics::None, false).await?;
        let node = *known.brokers.keys().next_back().ok_or("no broker serves")?;
        let check = status::query(&admin, node, &query).await?.ok_or("no check")?;
        check.error.clone().map_or(Ok(check), |error| Err(error.into()))
    }

    /// The link, as each broker that responds sees it.
    pub(super) async fn reports(&self) -> Result<Vec<NodeLink>, Failure> {
        let query = async |node| status::query(&self.admin, node, &MirrorsQuery(&self.name)).await;
        let reports = query_all_brokers(&self.admin, query).await?.responses.into_iter();
        Ok(reports.filter_map(|(_, report)| report?.links.remove(&*self.name)).collect())
    }

    /// The group's offset in the input, once no transaction may change it.
    pub(super) async fn group_offset(&self) -> Result<CommittedOffset, Failure> {
        let group_id = (*self.name).into();
        let group = OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let request =
            OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let (_, connection) = self.admin.client().coordinator(&self.name).await?;
        let group = connection.ask(&request).await?.groups.pop().ok_or("no group is returned")?;
        succeeded("OffsetFetch", group.error_code)?;
        let found = group.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found.ok_or("the group has no offset")?;
        succeeded("OffsetFetch", found.error_code)?;
        let leader_epoch = found.committed_leader_epoch;
        Ok(CommittedOffset { leader_epoch, ..CommittedOffset::at(found.committed_offset) })
    }

    /// Reads both partitions from their start.
    pub(super) async fn read_all(&self, mode: Isolation) -> Result<[PartitionLog; 2], Failure> {
        Ok([self.read(INPUT, 0, mode).await?, self.read(OUTPUT, 0, mode).await?])
    }

    /// Reads a partition as far as a consumer can.
    pub(super) async fn read(
        &self,
        index: usize,
        from: i64,
        isolation: Isolation,
    ) -> Result<PartitionLog, Failure> {
        let (client, partition) = (self.admin.client(), PartitionIndex(index as i32));
        let mut log = PartitionLog::starting_at(from);
        loop {
            let before = log.end;
            let response = fetch(client, &self.name, partition, before, isolation).await?;
            log.add(&response)?;
            if log.end == before || log.end >= log.high_watermark {
                return Ok(log);
            }
        }
    }
}
