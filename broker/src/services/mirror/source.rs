//! Requests to the source of a link. Its responses are untrusted input.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::client::{Client, Topics};
use milena_client::connection::Connection;
use milena_client::metadata::{Metadata, Topic};
use milena_client::{ClientError, Refused};
use milena_cluster::metadata::image::{ConfigResource, MILENA_VERSION};
use milena_cluster::mirror::barrier::SourceEnd;
use milena_cluster::mirror::ledger::{LINKAGE_SETTING, Link, SourceTopic, TopicLinkage};
use milena_cluster::mirror::plan::reading::{EndReading, LinkageReading};
use milena_cluster::mirror::selection::SourceSetting;
use milena_cluster::mirror::view::{LinkView, LinkedTopic};
use milena_protocol::api::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult,
};
use milena_protocol::api::describe_node_status::DescribeNodeStatusRequest;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_replication::peers::SourceConnector;
use milena_reports::mirror::{MirrorsQuery, NodeMirrors, linkage_from_json};
use milena_reports::status::query_over;

/// The first version of Fetch that detects a divergence.
pub(super) const MIN_FETCH_VERSION: i16 = 12;
pub(super) const EARLIEST: Timestamp = Timestamp(-2);
pub(super) const LATEST: Timestamp = Timestamp(-1);
/// A broker of Apache Kafka 2.8 responds while it replays its metadata. For this long, its topics
/// may be missing and its settings outdated.
pub(super) const STARTUP_GRACE: Duration = Duration::from_secs(15);
/// The sources of a setting that its topic or its group overrides.
const OVERRIDES: [i8; 2] = [1, 8];
const DESCRIBED_TOGETHER: usize = 500;
const MAX_MESSAGE_CHARACTERS: usize = 600;

/// Formats an error that may quote the source, on one line of bounded length.
pub(super) fn sentence(error: impl Display) -> String {
    let text = error.to_string();
    let printable = text.chars().map(|it| if it.is_control() { ' ' } else { it });
    printable.take(MAX_MESSAGE_CHARACTERS).collect()
}

/// Connects to a link's source, and to no other cluster at its address.
pub(super) async fn connect(
    sources: &SourceConnector,
    name: &str,
    link: &Link,
) -> Result<Client, String> {
    let client = sources.connect(name, &link.settings).await.map_err(sentence)?;
    check_cluster(&client.metadata(), link).map(|()| client)
}

pub(super) async fn refresh(
    client: &Client,
    link: &Link,
    topics: Topics<'_>,
) -> Result<Arc<Metadata>, String> {
    let metadata = client.refresh(topics, false).await.map_err(sentence)?;
    check_cluster(&metadata, link).map(|()| metadata)
}

pub(super) fn check_cluster(metadata: &Metadata, link: &Link) -> Result<(), String> {
    let (found, expected) =
        (metadata.cluster_id.as_deref().unwrap_or("?"), &link.source_cluster_id);
    if found == expected {
        return Ok(());
    }
    Err(sentence(format_args!(
        "{} leads to cluster {found}, but the link's source is cluster {expected}. If the source \
         has moved, use `milena mirror alter --from`; if it is lost, `milena mirror failover`",
        link.settings.bootstrap
    )))
}

pub(super) fn is_milena(connection: &Connection) -> bool {
    connection.features().iter().any(|feature| feature.name == MILENA_VERSION)
        || connection.version_of::<DescribeNodeStatusRequest>().is_ok()
}

/// The topic that a mirror copies, unless it is gone or has been recreated.
pub(super) fn find<'m>(metadata: &'m Metadata, source: &SourceTopic) -> Option<&'m Arc<Topic>> {
    metadata.topic(&source.name).filter(|topic| !source.is_recreated(topic.id))
}

async fn describe(
    connection: &Connection,
    resource_type: i8,
    names: &[&str],
    key: Option<&str>,
) -> Result<Vec<DescribeConfigsResult>, ClientError> {
    let mut results = Vec::new();
    for names in names.chunks(DESCRIBED_TOGETHER) {
        let resource = |name: &&str| DescribeConfigsResource {
            resource_type,
            resource_name: (*name).into(),
            configuration_keys: key.map(|key| vec![key.into()]),
        };
        let resources = names.iter().map(resource).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        results.extend(connection.ask(&request).await?.results);
    }
    Ok(results)
}

/// The settings of topics by name, or why they cannot be read.
pub(super) type TopicSettings = BTreeMap<String, Result<Vec<SourceSetting>, ErrorCode>>;

pub(super) async fn describe_settings(
    connection: &Connection,
    names: &[&str],
) -> Result<TopicSettings, ClientError> {
    describe_settings_of(connection, ConfigResource::TOPIC, names).await
}

pub(super) async fn describe_settings_of(
    connection: &Connection,
    resource_type: i8,
    names: &[&str],
) -> Result<TopicSettings, ClientError> {
    let mut described = BTreeMap::new();
    for result in describe(connection, resource_type, names, None).await? {
        let public = result.configs.iter().filter(|config| !config.is_sensitive);
        let settings = public.filter_map(|config| {
            let (key, value) = (config.name.to_string(), config.value.as_ref()?.to_string());
            Some(SourceSetting {
                key,
                value,
                is_override: OVERRIDES.contains(&config.config_source),
            })
        });
        let settings = match result.error_code {
            ErrorCode::NONE => Ok(settings.collect()),
            code => Err(code),
        };
        described.insert(result.resource_name.to_string(), settings);
    }
    Ok(described)
}

pub(super) async fn read_linkage(
    connection: &Connection,
    names: &[&str],
) -> Result<LinkageReading, ClientError> {
    let mut reading = LinkageReading::default();
    if !is_milena(connection) {
        return Ok(reading);
    }
    for result in describe(connection, ConfigResource::TOPIC, names, Some(LINKAGE_SETTING)).await? {
        let (name, code) = (result.resource_name.to_string(), result.error_code);
        if !code.is_none() && code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            reading.failures.insert(name, code);
            continue;
        }
        let config = result.configs.iter().find(|config| config.name == LINKAGE_SETTING);
        let linkage = config.and_then(|it| linkage_from_json(it.value.as_deref()?));
        reading.linkage.extend(linkage.map(|linkage| (name, linkage)));
    }
    Ok(reading)
}

/// Reads a report of the source's links, which is empty unless it runs Milena. Returns `None` to a
/// user without DESCRIBE on that cluster.
pub(super) async fn read_report(
    connection: &Connection,
    name: &str,
) -> Result<Option<NodeMirrors>, String> {
    if !is_milena(connection) {
        return Ok(Some(NodeMirrors::default()));
    }
    match query_over(connection, NodeId::NONE, &MirrorsQuery(name)).await {
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Ok(None),
        report => report.map_err(sentence),
    }
}

/// As [`read_linkage`], but leaves out the topics that cannot be described.
pub(super) async fn describe_linkage(
    connection: &Connection,
    names: &[&str],
) -> Result<BTreeMap<String, TopicLinkage>, ClientError> {
    Ok(read_linkage(connection, names).await?.linkage)
}

/// Looks up one kind of offset and its epoch, for partitions that a broker leads in these epochs.
pub(super) async fn list_offsets(
    connection: &Connection,
    partitions: &[(TopicPartition, LeaderEpoch)],
    timestamp: Timestamp,
) -> Result<BTreeMap<TopicPartition, Result<(Offset, LeaderEpoch), ErrorCode>>, ClientError> {
    let mut by_topic: BTreeMap<Text, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (at, epoch) in partitions {
        by_topic.entry(at.topic.clone()).or_default().push(ListOffsetsPartition {
            partition_index: at.partition,
            current_leader_epoch: *epoch,
            timestamp,
        });
    }
    let topics =
        by_topic.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions });
    let request = ListOffsetsRequest {
        replica_id: NodeId::NONE,
        topics: topics.collect(),
        ..Default::default()
    };
    let mut offsets = BTreeMap::new();
    for topic in connection.ask(&request).await?.topics {
        for found in topic.partitions {
            let offset = match found.error_code {
                ErrorCode::NONE if found.offset >= Offset::ZERO => {
                    Ok((found.offset, found.leader_epoch))
                }
                ErrorCode::NONE => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
                code => Err(code),
            };
            offsets.insert(TopicPartition::new(topic.name.clone(), found.partition_index), offset);
        }
    }
    Ok(offsets)
}

/// Looks up one kind of offset for all partitions of some topics, and leaves out those that fail.
pub(super) async fn read_offsets(
    client: &Client,
    metadata: &Metadata,
    names: &[&str],
    timestamp: Timestamp,
) -> Result<BTreeMap<TopicPartition, (Offset, LeaderEpoch)>, String> {
    let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
    for topic in names.iter().filter_map(|name| metadata.topic(name)) {
        for partition in &topic.partitions {
            let Some(leader) = partition.leader else { continue };
            let at = TopicPartition::new(&*topic.name, partition.index);
            by_leader.entry(leader).or_default().push((at, partition.leader_epoch));
        }
    }
    let mut offsets = BTreeMap::new();
    for (leader, partitions) in by_leader {
        let connection = client.broker(leader).await.map_err(sentence)?;
        let found = list_offsets(&connection, &partitions, timestamp).await;
        let found = found.map_err(sentence)?.into_iter();
        offsets.extend(found.filter_map(|(at, result)| Some((at, result.ok()?))));
    }
    Ok(offsets)
}

/// The source's leader epochs of a link's partitions, by the mirrors' topic ids.
pub(super) fn leader_epochs(
    metadata: &Metadata,
    view: &LinkView,
) -> BTreeMap<TopicIdPartition, i32> {
    let mut epochs = BTreeMap::new();
    for topic in view.topics.values() {
        let partitions =
            find(metadata, &topic.entry.source).into_iter().flat_map(|it| &it.partitions);
        epochs.extend(topic.keys().zip(partitions.map(|it| it.leader_epoch.0)));
    }
    epochs
}

/// Reads the ends from the leaders that `metadata` names, in its leader epochs.
pub(super) async fn read_ends(
    client: &Client,
    metadata: &Metadata,
    topics: &[&LinkedTopic],
) -> EndReading {
    let mut reading = EndReading::default();
    let mut by_leader: BTreeMap<NodeId, (Vec<TopicIdPartition>, Vec<_>)> = BTreeMap::new();
    for topic in topics {
        let Some(found) = find(metadata, &topic.entry.source) else { continue };
        let name = Text::from(&*found.name);
        for (key, partition) in topic.keys().zip(&found.partitions) {
            let Some(leader) = partition.leader else {
                reading.failures.insert(key, "it has no leader".to_owned());
                continue;
            };
            let (keys, partitions) = by_leader.entry(leader).or_default();
            keys.push(key);
            partitions
                .push((TopicPartition::new(name.clone(), key.partition), partition.leader_epoch));
        }
    }
    let mut requests = Vec::new();
    for (leader, (_, partitions)) in &by_leader {
        requests.push(async move {
            list_offsets(&*client.broker(*leader).await?, partitions, LATEST).await
        });
    }
    let responses = join_all(requests).await;
    for ((keys, partitions), response) in by_leader.values().zip(responses) {
        for (key, (at, epoch)) in keys.iter().zip(partitions) {
            let found = response.as_ref().map_err(sentence).and_then(|offsets| {
                let found =
                    offsets.get(at).copied().unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
                found.map_err(|code| sentence(Refused { code, message: None }))
            });
            match found {
                Ok((end, _)) => drop(
                    reading.ends.insert(*key, SourceEnd { offset: end.0, leader_epoch: epoch.0 }),
                ),
                Err(why) => drop(reading.failures.insert(*key, why)),
            }
        }
    }
    reading
}
