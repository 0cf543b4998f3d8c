//! Typed queries for the reports that a broker keeps about itself.
//!
//! They travel as DescribeNodeStatus requests. Earlier releases serve some of the reports as hidden
//! broker settings instead, which [`query`] falls back to.

use milena_client::admin::Admin;
use milena_client::connection::Connection;
use milena_client::{ClientError, Refused};
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

/// The kinds of report. The numbers are part of the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum StatusKind {
    /// Everything that a health check needs from a broker.
    Health = 0,
    /// The problems that only the broker itself can detect.
    Observations = 1,
    /// The current throughput of the busiest topics.
    TopicRates = 2,
    /// The throughput of one topic in the last ten minutes.
    RecentTopicRates = 3,
    /// The connected clients.
    Clients = 4,
    /// All metrics of one client.
    Client = 5,
    /// The state of the cluster's CA.
    Ca = 6,
    /// The broker's key metrics in the last hour.
    NodeHistory = 7,
    /// The throughput and size of one topic in the last hour.
    TopicHistory = 8,
    /// The consumer lag of one group in the last hour.
    GroupHistory = 9,
    /// The size of the partitions that the broker leads, by topic.
    TopicSizes = 10,
    /// The broker's disk space, and the size and write rate of each replica.
    Load = 11,
    /// The balancer's state and plan for the whole cluster.
    Balance = 12,
    /// The sessions of the ZooKeeper service, if the broker leads it.
    ZooKeeper = 13,
    /// The state of tiered storage.
    Tier = 14,
    /// Uploads the committed records of one topic or of all, and reports the progress.
    TierFlush = 15,
    /// The links of the cluster, and this broker's part in them.
    Mirrors = 16,
    /// The mirrored partitions that the broker leads.
    MirrorProgress = 17,
    /// Connects to the source of a link, and reports what can be copied.
    MirrorCheck = 18,
    /// Syncs one byte in each directory, and reports how long that took.
    DiskCheck = 19,
    /// The blocked and scheduled records of a share group in the partitions that the broker leads.
    Queue = 20,
    /// Like `TierFlush` for one topic, but saves no group offsets.
    TierUpload = 21,
    /// The problems of a dedicated controller, which the broker requests from it.
    Controller = 22,
    /// Tests the network with a large request and response, and names brokers to probe in turn.
    PathProbe = 23,
    /// The unfinished records of a share group in the partitions that the broker leads.
    Backlog = 24,
}

impl StatusKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 25] = [
        Self::Health,
        Self::Observations,
        Self::TopicRates,
        Self::RecentTopicRates,
        Self::Clients,
        Self::Client,
        Self::Ca,
        Self::NodeHistory,
        Self::TopicHistory,
        Self::GroupHistory,
        Self::TopicSizes,
        Self::Load,
        Self::Balance,
        Self::ZooKeeper,
        Self::Tier,
        Self::TierFlush,
        Self::Mirrors,
        Self::MirrorProgress,
        Self::MirrorCheck,
        Self::DiskCheck,
        Self::Queue,
        Self::TierUpload,
        Self::Controller,
        Self::PathProbe,
        Self::Backlog,
    ];

    /// Whether it makes the broker write, or send requests to another system, and so needs ALTER on
    /// the cluster instead of DESCRIBE.
    pub fn needs_alter(self) -> bool {
        matches!(
            self,
            Self::TierFlush
                | Self::TierUpload
                | Self::MirrorCheck
                | Self::DiskCheck
                | Self::PathProbe
        )
    }

    pub fn from_number(number: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as i8 == number)
    }

    /// Parses the key of a hidden broker setting into the kind and the name that it stands for.
    pub fn from_setting(key: &str) -> Option<(Self, &str)> {
        Self::ALL.into_iter().find_map(|kind| {
            let prefix = kind.setting()?;
            let name = key.strip_prefix(prefix)?;
            (name.is_empty() || prefix.ends_with(':')).then_some((kind, name))
        })
    }

    /// The hidden broker setting under which earlier releases serve and request this report. A name
    /// follows the colon.
    fn setting(self) -> Option<&'static str> {
        match self {
            Self::Observations => Some("milena.observations"),
            Self::TopicRates => Some("milena.topic.rates"),
            Self::RecentTopicRates => Some("milena.topic.history:"),
            Self::Clients => Some("milena.clients"),
            Self::Client => Some("milena.client:"),
            Self::Ca => Some("milena.ca.status"),
            Self::Health
            | Self::Tier
            | Self::TierFlush
            | Self::TierUpload
            | Self::Mirrors
            | Self::MirrorProgress
            | Self::MirrorCheck
            | Self::DiskCheck
            | Self::PathProbe
            | Self::Queue
            | Self::Backlog
            | Self::ZooKeeper
            | Self::NodeHistory
            | Self::TopicHistory
            | Self::GroupHistory
            | Self::TopicSizes
            | Self::Load
            | Self::Controller
            | Self::Balance => None,
        }
    }
}

/// A request for one kind of report.
pub trait StatusQuery {
    const KIND: StatusKind;
    type Report;

    fn from_json(json: &str) -> Option<Self::Report>;

    fn to_json(report: &Self::Report) -> Option<String>;

    /// The topic, group or client that the report is about.
    fn name(&self) -> &str {
        ""
    }
}

/// Sets the report type of a [`StatusQuery`]. Its JSON code is then compiled once, instead of in
/// every crate that sends or receives the report.
#[macro_export]
macro_rules! json_report {
    ($report:ty) => {
        type Report = $report;

        #[inline(never)]
        fn from_json(json: &str) -> Option<$report> {
            serde_json::from_str(json).ok()
        }

        #[inline(never)]
        fn to_json(report: &$report) -> Option<String> {
            serde_json::to_string(report).ok()
        }
    };
}
pub(crate) use json_report;

/// Requests a report from a broker. Returns `None` if the broker does not have it, as with Apache
/// Kafka. Names that the caller may not describe are hidden.
pub async fn query<Q: StatusQuery>(
    admin: &Admin,
    broker: NodeId,
    query: &Q,
) -> Result<Option<Q::Report>, ClientError> {
    query_over(&*admin.client().broker(broker).await?, broker, query).await
}

/// Like [`query`], over an open connection to the broker.
pub async fn query_over<Q: StatusQuery>(
    connection: &Connection,
    broker: NodeId,
    query: &Q,
) -> Result<Option<Q::Report>, ClientError> {
    let json = if connection.version_of::<DescribeNodeStatusRequest>().is_ok() {
        request_report(connection, broker, Q::KIND, query.name()).await?
    } else {
        request_setting(connection, broker, Q::KIND, query.name()).await?
    };
    Ok(std::str::from_utf8(&json).ok().and_then(Q::from_json))
}

async fn request_report(
    connection: &Connection,
    broker: NodeId,
    kind: StatusKind,
    name: &str,
) -> Result<Vec<u8>, ClientError> {
    let request = DescribeNodeStatusRequest { kind: kind as i8, name: name.into() };
    let response = connection.ask(&request).await?;
    if response.error_code != ErrorCode::UNSUPPORTED_VERSION {
        check(response.error_code, broker)?;
    }
    Ok(response.report.into())
}

async fn request_setting(
    connection: &Connection,
    broker: NodeId,
    kind: StatusKind,
    name: &str,
) -> Result<Vec<u8>, ClientError> {
    let Some(prefix) = kind.setting() else { return Ok(Vec::new()) };
    let key = format!("{prefix}{name}");
    let resource = DescribeConfigsResource {
        resource_type: ConfigResource::BROKER,
        resource_name: broker.to_string().into(),
        configuration_keys: Some(vec![key.as_str().into()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let mut json = Vec::new();
    for result in connection.ask(&request).await?.results {
        check(result.error_code, broker)?;
        // A long value is split across several entries.
        for part in result.configs.iter().filter(|config| *config.name == *key) {
            json.extend_from_slice(part.value.as_deref().unwrap_or_default().as_bytes());
        }
    }
    Ok(json)
}

fn check(code: ErrorCode, broker: NodeId) -> Result<(), ClientError> {
    Refused::check(code, None).map_err(|refused| refused.of(format!("broker {broker}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_released_settings_name_a_report() {
        let parse = StatusKind::from_setting;
        assert_eq!(parse("milena.observations"), Some((StatusKind::Observations, "")));
        assert_eq!(parse("milena.clients"), Some((StatusKind::Clients, "")));
        assert_eq!(parse("milena.client:a:b"), Some((StatusKind::Client, "a:b")));
        assert_eq!(parse("milena.topic.history:t"), Some((StatusKind::RecentTopicRates, "t")));
        assert_eq!(parse("milena.clients.max"), None);
        assert_eq!(parse("milena.client.metrics.series"), None);
    }
}
