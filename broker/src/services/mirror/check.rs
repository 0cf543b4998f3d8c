//! Checks a source before a link is created or reversed: versions, permissions and formats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::metadata::{Metadata, Topic};
use milena_cluster::mirror::settings::describe_same_cluster_id;
use milena_cluster::mirror::sync::{
    Destination, TopicPlan, describe_settings, next_access_rank, previewed_link,
};
use milena_cluster::mirror::view::LinkView;
use milena_protocol::acl::AclOperation;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_protocol::record::batch::MAGIC_POSITION;
use milena_reports::mirror::{CheckRequest, CheckScope, CheckedTopic, ReversalCheck, SourceCheck};
use milena_runtime::system::clock::WallClock;
use tokio::time::timeout;

use super::candidate::{Candidate, described, select_topics};
use super::coordinator::preview_access;
use super::coverage::{SourceAccess, survey};
use super::product;
use super::source::{self, EARLIEST, MIN_FETCH_VERSION, sentence};
use super::state::Mirrors;
use super::{reversal, reversal_plan};

const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the first batches of partitions are read. A partition that is left out stops later if
/// its format is old.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(3);

impl Mirrors {
    /// Connects to a source as a link would, and reports what can be copied. Changes nothing.
    pub async fn check_source(&self, request: &CheckRequest) -> SourceCheck {
        let mut check = SourceCheck::default();
        let checked = timeout(CHECK_TIMEOUT, Box::pin(self.fill_check(request, &mut check))).await;
        check.error =
            checked.unwrap_or_else(|_| Err("the source responds too slowly".into())).err();
        let limits = product::limits_at(&check.cluster_id, &request.settings.bootstrap);
        if let Some((error, limits)) = check.error.as_mut().zip(limits) {
            *error = format!("{error} ({limits})");
        }
        check
    }

    async fn fill_check(
        &self,
        request: &CheckRequest,
        check: &mut SourceCheck,
    ) -> Result<(), String> {
        request.settings.validate()?;
        let broker_count = self.metadata.image_owned().brokers().len();
        if let Some(factor) = request.settings.replication_factor
            && usize::from(factor.unsigned_abs()) > broker_count
        {
            return Err(format!(
                "the link's replication factor {factor} exceeds the number of brokers in this \
                 cluster; give a --replication-factor of at most {broker_count}"
            ));
        }
        let client =
            self.sources.connect(&request.link, &request.settings).await.map_err(sentence)?;
        let metadata = client.metadata();
        check.cluster_id = sentence(metadata.cluster_id.as_deref().unwrap_or_default());
        check.broker_count = metadata.brokers.len();
        check.is_milena = source::is_milena(&*client.any().await.map_err(sentence)?);
        if check.cluster_id.is_empty() {
            return Err("the source has no cluster id; it must be Apache Kafka 2.8 or later".into());
        }
        if check.cluster_id == self.cluster_id {
            return Err(describe_same_cluster_id(&check.cluster_id));
        }
        let brokers: Vec<_> =
            metadata.brokers.keys().map(|id| check_broker(&client, *id)).collect();
        join_all(brokers).await.into_iter().collect::<Result<(), String>>()?;
        if request.scope != CheckScope::Connection {
            let access = SourceAccess::read(&Admin::new(client.clone())).await;
            check.warnings.extend(access.omissions(&request.settings).map(sentence));
            check.users_without_password =
                access.users_without_password(&self.metadata.image_owned());
            self.check_topics(&client, request, check).await.map_err(sentence)?;
        }
        Ok(())
    }

    async fn check_topics(
        &self,
        client: &Client,
        request: &CheckRequest,
        check: &mut SourceCheck,
    ) -> Result<(), String> {
        let (connection, image) =
            (client.any().await.map_err(sentence)?, self.metadata.image_owned());
        let all = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let response = connection.ask(&all).await.map_err(sentence)?;
        let metadata = Metadata::default().learn(&response);
        let topics = select_topics(&metadata, &request.settings)?;
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let settings = source::describe_settings(&connection, &names).await.map_err(sentence)?;
        let linkage = source::describe_linkage(&connection, &names).await.map_err(sentence)?;
        let view = LinkView::of(&image, &request.link);
        let is_reversal = request.scope == CheckScope::Reversal;
        // A time from before the request can only make a promotion look older.
        let requested_at = WallClock.now();
        let report = match is_reversal || request.settings.copies_access() {
            true => source::read_report(&connection, "").await?,
            false => None,
        };
        let ahead_ms = report.as_ref().map(|it| it.now.saturating_sub(requested_at.0));
        let their_links = report.as_ref().map(|it| it.links.values().map(|it| &it.link));
        let rank = their_links.map(|links| next_access_rank(&self.cluster_id, links));
        let known = view.as_ref().map(|it| &it.link);
        let link = previewed_link(known, &request.settings, &check.cluster_id, is_reversal, rank)?;
        check.access_rank = Some(link.access_rank);
        let mut here =
            Destination::new(&self.cluster_id, self.resolver(&image), &request.link, &link)?;
        let own = view.iter().flat_map(|view| view.topics.values());
        let own = own.filter(|it| !is_reversal || it.entry.is_mirror());
        let own = BTreeSet::from_iter(own.map(|it| it.entry.source.name.as_str()));
        for topic in &topics {
            let name = &*topic.name;
            let (settings, linkage) = (settings.get(name), linkage.get(name));
            let candidate =
                Candidate { source_cluster_id: &check.cluster_id, topic, settings, linkage };
            let mut checked = CheckedTopic {
                mirror: here.mirror_name(name),
                partition_count: topic.partitions.len(),
                problem: here.plan_settings(name, described(settings), check.is_milena).err(),
                ..CheckedTopic::default()
            };
            if let Some((local, reversed)) =
                reversal::evidence(&self.cluster_id, &candidate, &image, ahead_ms)
                    .filter(|_| is_reversal)
            {
                checked.mirror = local;
                match checked.problem.take().map_or(reversed, Err) {
                    Ok(reversed) => checked.reversed = Some(reversed),
                    Err(why) => checked.problem = Some(why),
                }
            } else if !own.contains(name)
                && let TopicPlan::Skip(why) | TopicPlan::Wait(why) =
                    here.plan_topic(candidate.reading(), None, is_reversal)
            {
                checked.problem = Some(sentence(why));
            }
            check.topics.insert(name.to_owned(), checked);
        }
        for topic in &response.topics {
            let allowed = topic.topic_authorized_operations;
            let is_denied = allowed != i32::MIN && allowed & (1 << AclOperation::Read.code()) == 0;
            let checked = topic.name.as_deref().and_then(|name| check.topics.get_mut(name));
            if let Some(checked) = checked.filter(|_| is_denied) {
                checked.problem.get_or_insert_with(|| "the source denies READ on it".to_owned());
            }
        }
        let admin = Admin::new(client.clone());
        let omissions = survey(&admin, &metadata, &request.settings, view.as_ref()).await?;
        check.warnings.extend(omissions.iter().map(sentence));
        if topics.iter().any(|topic| topic.id == Uuid::ZERO) {
            check.warnings.push(
                "The source has no topic ids, so a recreated topic is recognized only by its \
                 records. Raise its inter.broker.protocol.version to 2.8."
                    .to_owned(),
            );
        }
        if is_reversal {
            let their_links = report.unwrap_or_default().links;
            let (settings, settings_warning) =
                reversal::inherit(&their_links, &image, &linkage, request, check)?;
            let plan =
                reversal_plan::plan(self, &image, (client, &metadata), request, check).await?;
            check.reversal = Some(ReversalCheck { settings, settings_warning, ..plan });
        }
        for (name, topic) in check.topics.iter().filter(|(_, it)| it.reversed.is_some()) {
            here.assume_mirror(name, &topic.mirror);
        }
        here.assume_new_mirrors(names)?;
        self.preview(&here, &admin, check).await?;
        // Milena has never stored the old formats.
        if !check.is_milena {
            let _ = timeout(FORMAT_TIMEOUT, check_formats(client, &topics, check)).await;
        }
        Ok(())
    }

    /// Adds the plan of the link's first round to a check.
    async fn preview(
        &self,
        here: &Destination<'_>,
        source: &Admin,
        check: &mut SourceCheck,
    ) -> Result<(), String> {
        // A mirror goes on even if the patterns no longer select it.
        let (names, mut changes) = (Vec::from_iter(here.copied_topics()), BTreeMap::new());
        let connection = source.client().any().await.map_err(sentence)?;
        let settings = source::describe_settings(&connection, &names).await.map_err(sentence)?;
        for name in names {
            let plan = here.plan_settings(name, described(settings.get(name)), check.is_milena);
            let plan = plan.unwrap_or_default();
            match check.topics.get_mut(name) {
                Some(topic) if topic.problem.is_some() => continue,
                Some(topic) => topic.unsupported_settings = plan.lacks,
                None => {}
            }
            changes.insert(here.mirror_name(name), plan.changes);
        }
        check.changes = describe_settings("topic", &changes);
        let local = Admin::new(self.brokers.client().await.map_err(sentence)?);
        preview_access(here, [source, &local], check).await;
        Ok(())
    }
}

async fn check_broker(client: &Client, id: NodeId) -> Result<(), String> {
    let connection = client.broker(id).await.map_err(|error| {
        sentence(format_args!("broker {id} of the source, at its advertised address: {error}"))
    })?;
    match connection.version_of::<FetchRequest>() {
        Ok(MIN_FETCH_VERSION..) => Ok(()),
        _ => Err(format!(
            "broker {id} of the source lacks Fetch version {MIN_FETCH_VERSION}; upgrade it to \
             Apache Kafka 2.8, or copy with MirrorMaker 2, which changes the offsets"
        )),
    }
}

/// Reads the first batch of each partition, which has its oldest format. All topics' first
/// partitions come first.
async fn check_formats(client: &Client, topics: &[&Arc<Topic>], check: &mut SourceCheck) {
    for index in 0..topics.iter().map(|topic| topic.partitions.len()).max().unwrap_or(0) {
        for topic in topics {
            let checked = check.topics.get_mut(&*topic.name).filter(|it| it.problem.is_none());
            if let Some(checked) = checked
                && let Ok(Some(magic @ 0..2)) = first_magic(client, topic, index).await
            {
                checked.problem = Some(format!(
                    "partition {index} has records of format v{magic}; it stops until they have \
                     expired or are deleted"
                ));
            }
        }
    }
}

async fn first_magic(
    client: &Client,
    topic: &Topic,
    index: usize,
) -> Result<Option<u8>, ClientError> {
    let Some((partition, Some(leader))) =
        topic.partitions.get(index).map(|it| (it.index, it.leader))
    else {
        return Ok(None);
    };
    let (connection, at) =
        (client.broker(leader).await?, TopicPartition::new(&*topic.name, partition));
    let starts =
        source::list_offsets(&connection, &[(at.clone(), LeaderEpoch::NONE)], EARLIEST).await?;
    let Some(Ok((fetch_offset, _))) = starts.get(&at).copied() else { return Ok(None) };
    let wanted =
        FetchPartition { partition, fetch_offset, partition_max_bytes: 1, ..Default::default() };
    let topics =
        vec![FetchTopic { topic: at.topic, partitions: vec![wanted], ..Default::default() }];
    let request = FetchRequest { max_bytes: 1, topics, ..Default::default() };
    let response = connection.submit(&request, MIN_FETCH_VERSION)?.wait().await?;
    let records = response.responses.first().and_then(|it| it.partitions.first()?.records.as_ref());
    Ok(records.and_then(|records| records.0.get(MAGIC_POSITION).copied()))
}
