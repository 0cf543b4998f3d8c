//! Compares both clusters before a reversal: what it truncates, deletes, takes over and aborts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, OffsetSpec, TransactionFilter};
use milena_client::client::{Client, Topics};
use milena_client::consumer::Isolation;
use milena_client::metadata::Metadata;
use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_cluster::mirror::commands::ReversedTopic;
use milena_cluster::mirror::ledger::ReadOnlyFence;
use milena_cluster::mirror::plan::ReversalScope;
use milena_cluster::mirror::settings::LinkSettings;
use milena_cluster::mirror::{ledger, selection};
use milena_protocol::api::offset_for_leader_epoch::{
    OffsetForLeaderEpochPartition, OffsetForLeaderEpochRequest, OffsetForLeaderEpochTopic,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_replication::replicas::planted::MirrorBug;
use milena_replication::replicas::replica_syncs::sync_in_sync_replicas;
use milena_reports::mirror::{CheckRequest, ReversalCheck, SourceCheck};

use super::coordinator::{read_groups, read_selected};
use super::reversal::entry;
use super::source::{EARLIEST, LATEST, TopicSettings, describe_settings, read_offsets, sentence};
use super::state::Mirrors;

/// The settings by which a topic deletes records.
const DELETING_SETTINGS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

const NOTHING_MIRRORED: (Offset, LeaderEpoch) = (Offset::ZERO, LeaderEpoch::NONE);

type Offsets = BTreeMap<TopicPartition, (Offset, LeaderEpoch)>;

/// Makes the plan, and notes in `check` where the partitions are cut. Those that share no record
/// with the source are quarantined whole, because no leader epoch shows where they have diverged.
pub(super) async fn plan(
    mirrors: &Mirrors,
    image: &MetadataImage,
    (client, metadata): (&Client, &Metadata),
    request: &CheckRequest,
    check: &mut SourceCheck,
) -> Result<ReversalCheck, String> {
    let local = mirrors.brokers.client().await.map_err(local_failure)?;
    let logs = ComparedLogs::read(&local, client, metadata, check).await?;
    let (link, mut found) = (&request.settings, ReversalCheck::default());
    let (mut names, mut fenced) = (BTreeSet::new(), Vec::new());
    let mut scope = ReversalScope::default();
    found.plan.extend([
        format!("select the topics {:?}, except {:?}", link.topics, link.excluded_topics),
        format!(
            "replace the offsets of groups {:?}, except {:?}",
            link.groups, link.excluded_groups
        ),
        format!(
            "use --acls={} --quotas={} --keep-history={}",
            link.copies_acls, link.copies_quotas, link.keeps_history
        ),
    ]);
    for (name, topic) in &mut check.topics {
        let following = entry(image, &topic.mirror).filter(|it| it.is_mirror());
        match (following, topic.reversed.as_mut().zip(image.topic(&topic.mirror))) {
            _ if topic.problem.is_some() => {}
            (Some(own), _) if own.link == request.link => {}
            (Some(own), _) => topic.problem = Some(format!("link {} mirrors it here", own.link)),
            (None, None) => found.plan.push(format!(
                "take over {name}, which only the other cluster has: it is copied, and a promotion \
                 makes it read-only there"
            )),
            (None, Some((reversed, known))) => {
                let fence = ledger::fence(image, known.id());
                let lines = logs.plan_topic(link, (known, fence), reversed, &mut scope.cuts)?;
                scope.topics.insert(known.name().clone(), name.as_str().into());
                found.plan.extend(lines);
                names.insert(topic.mirror.clone());
                let keys = known.partitions().map(|it| TopicIdPartition::new(known.id(), it.0));
                fenced.extend(keys.filter(|_| reversed.is_fenced));
                found.wait = logs.outdated_leader(known).or(found.wait);
            }
        }
        topic.reversed.take_if(|_| topic.problem.is_some());
    }
    let (local, source) = (Admin::new(local), Admin::new(client.clone()));
    found.plan.extend(plan_groups((&local, &source), image, request, scope).await?);
    if !MirrorBug::TransactionSurvivesReversal.is_planted()
        && let Err(error) = find_transactions(&local, &names, &logs.own_ends, &mut found).await
    {
        found.wait = Some(sentence(format_args!("the state of transactions: {error}")));
    }
    if found.wait.is_none() {
        // Nothing restores a marker that a mirror loses in a power cut.
        let synced = sync_in_sync_replicas(&mirrors.syncs, image, &fenced, Duration::ZERO).await;
        found.wait = synced.err().map(|why| format!("the records to reach the disks: {why}"));
    }
    Ok(found)
}

/// Returns the lines about groups. A reversal that cuts also concerns the link's earlier mirrors.
async fn plan_groups(
    (local, source): (&Admin, &Admin),
    image: &MetadataImage,
    request: &CheckRequest,
    mut scope: ReversalScope,
) -> Result<Vec<String>, String> {
    for (id, entry) in ledger::topics(image).filter(|_| !scope.cuts.is_empty()) {
        let topic =
            image.topic_by_id(id).filter(|_| entry.link == request.link && entry.is_mirror());
        scope.topics.extend(topic.map(|it| (it.name().clone(), entry.source.name.into())));
    }
    let selector = request.settings.group_selector()?;
    let theirs = read_groups(source, &|ids| selector.retain(ids, |id| id), false).await;
    let own = read_selected(local, image, &|_| Ok(())).await;
    Ok(match theirs.failure.map_or(own, Err) {
        Ok(own) => scope.describe_groups(&theirs.groups, &own),
        Err(why) => vec![format!("change groups that cannot be listed now: {why}")],
    })
}

/// The reversible topics in both clusters, each by its name there.
struct ComparedLogs {
    their_starts: Offsets,
    their_settings: TopicSettings,
    /// Where the mirrored records end in the other cluster, and their last epoch.
    switches: Offsets,
    own_starts: Offsets,
    own_settings: TopicSettings,
    own_ends: Offsets,
    /// Where the last mirrored epoch ends in this cluster.
    shared_ends: Offsets,
}

impl ComparedLogs {
    async fn read(
        local: &Client,
        client: &Client,
        metadata: &Metadata,
        check: &SourceCheck,
    ) -> Result<Self, String> {
        let reversed = check.topics.iter().filter(|(_, topic)| topic.reversed.is_some());
        let (their_names, own_names): (Vec<&str>, Vec<&str>) =
            reversed.map(|(name, topic)| (name.as_str(), topic.mirror.as_str())).unzip();
        let own = local.refresh(Topics::Named(&own_names), false).await.map_err(local_failure)?;
        let (own_starts, own_settings) =
            read_starts(local, &own, &own_names).await.map_err(local_failure)?;
        let own_ends =
            read_offsets(local, &own, &own_names, LATEST).await.map_err(local_failure)?;
        let before_switch = |at: &TopicPartition| {
            let reversed = check.topics.get(&*at.topic)?.reversed.as_ref()?;
            Some(LeaderEpoch(reversed.promoted_epoch.saturating_sub(1)))
        };
        let mut switches =
            read_epoch_ends(client, metadata, &before_switch).await.map_err(sentence)?;
        switches.extend(added_partitions(metadata, check).map(|at| (at, NOTHING_MIRRORED)));
        // Afterwards, because a purge also moves the end of an epoch.
        let (their_starts, their_settings) = read_starts(client, metadata, &their_names).await?;
        // This cluster may have lost records that were mirrored, and written others in their place.
        let renamed: BTreeMap<&str, &str> = own_names.into_iter().zip(their_names).collect();
        let last_shared = |at: &TopicPartition| {
            Some(switches.get(&TopicPartition::new(*renamed.get(&*at.topic)?, at.partition))?.1)
        };
        let shared_ends =
            read_epoch_ends(local, &own, &last_shared).await.map_err(local_failure)?;
        Ok(Self {
            their_starts,
            their_settings,
            switches,
            own_starts,
            own_settings,
            own_ends,
            shared_ends,
        })
    }

    /// Returns a topic's lines of the plan, and notes its cuts in `reversed` and `cuts`. A missing
    /// leader fails the whole reversal, which would otherwise succeed without this topic.
    fn plan_topic(
        &self,
        link: &LinkSettings,
        (known, fence): (&TopicImage, Option<ReadOnlyFence>),
        reversed: &mut ReversedTopic,
        cuts: &mut BTreeMap<TopicPartition, Offset>,
    ) -> Result<Vec<String>, String> {
        let (name, mirror) = (reversed.source.name.as_str(), known.name().as_str());
        let mut lines = vec![format!("take over {mirror}: it becomes a read-only mirror")];
        // Only a completed promotion's fence shows that the other cluster has had every record.
        let is_planned = reversed.source.failover_epoch != Some(reversed.promoted_epoch)
            && fence
                .is_some_and(|it| it.attempt > 0 && it.cluster_id == reversed.source.cluster_id);
        let has = |key, part: &str| {
            value(&self.own_settings, mirror, key).is_some_and(|it| it.contains(part))
        };
        let may_restart = has("cleanup.policy", "compact") || has("remote.storage.enable", "true");
        let rest = if may_restart { ", and the rest may be replaced by a new copy" } else { "" };
        for (index, _) in known.partitions() {
            let (there, here) =
                (TopicPartition::new(name, index), TopicPartition::new(mirror, index));
            let find = |offsets: &Offsets, at: &TopicPartition| {
                offsets.get(at).copied().ok_or_else(|| {
                    format!(
                        "{at} has no leader in one of the clusters; try again, or first reverse \
                         the other topics with --topics"
                    )
                })
            };
            let ((their_start, epoch), (switch, _)) =
                (find(&self.their_starts, &there)?, find(&self.switches, &there)?);
            let (start, end) = (find(&self.own_starts, &here)?.0, find(&self.own_ends, &here)?.0);
            let has_expired = their_start > Offset::ZERO && epoch.0 >= reversed.promoted_epoch;
            let is_restarted = match has_expired {
                // An archive stops at the gap instead.
                true if link.keeps_history && is_planned => end > their_start,
                true => end != their_start || !(is_planned || start == end),
                false => start == end && !is_planned,
            };
            reversed.restarted.extend((is_restarted && end.0 > 0).then_some((index.0, end.0)));
            let shared = self.shared_ends.get(&here).map_or(switch, |it| it.0.min(switch));
            let cut = if is_restarted { start } else { shared.max(start).min(end) };
            if cut < end {
                cuts.insert(here.clone(), cut);
                let is_final = reversed.is_fenced && !is_restarted;
                reversed.tails.extend(is_final.then_some((index.0, shared.0, end.0)));
                let last = end.plus(-1);
                lines.push(format!(
                    "truncate {here}: offsets {cut} to {last} are quarantined{rest}"
                ));
            }
            let last = their_start.min(cut).plus(-1);
            if !link.keeps_history && start <= last {
                lines.push(format!(
                    "delete offsets {start} to {last} of {here}, as the other cluster has; \
                     --keep-history keeps them"
                ));
            }
        }
        for key in DELETING_SETTINGS.into_iter().filter(|key| selection::is_copied(link, key)) {
            let values =
                value(&self.own_settings, mirror, key).zip(value(&self.their_settings, name, key));
            if let Some((old, new)) = values.filter(|(old, new)| old != new) {
                lines.push(sentence(format_args!("change {key} of {mirror} from {old} to {new}")));
            }
        }
        Ok(lines)
    }

    /// Names a leader that may not have applied the topic's fence, which comes with a new epoch.
    fn outdated_leader(&self, topic: &TopicImage) -> Option<String> {
        topic.partitions().find_map(|(index, partition)| {
            let at = TopicPartition::new(topic.name().clone(), index);
            let is_outdated = self.own_ends.get(&at)?.1 < partition.leader_epoch;
            is_outdated.then(|| format!("the leader of {at} to stop taking writes"))
        })
    }
}

/// The partitions that the other cluster has added since its promotion, which raised the epochs of
/// all others at once.
fn added_partitions<'a>(
    metadata: &'a Metadata,
    check: &'a SourceCheck,
) -> impl Iterator<Item = TopicPartition> + 'a {
    metadata.topics.values().flat_map(|topic| {
        let reversed = check.topics.get(&*topic.name).and_then(|it| it.reversed.as_ref());
        let reversed = reversed.filter(|it| it.source_epoch >= it.promoted_epoch);
        let added = topic.partitions.iter().filter(move |partition| {
            reversed.is_some_and(|it| (0..it.promoted_epoch).contains(&partition.leader_epoch.0))
        });
        added.map(|partition| TopicPartition::new(&*topic.name, partition.index))
    })
}

/// Finds the transactions that have yet to end in some topics. The stable offsets also show those
/// whose coordinator is offline, or whose marker was lost in a power cut.
async fn find_transactions(
    admin: &Admin,
    topics: &BTreeSet<String>,
    ends: &Offsets,
    found: &mut ReversalCheck,
) -> Result<(), ClientError> {
    let metadata = admin.client().metadata();
    for name in topics {
        let Some(topic) = metadata.topic(name) else { continue };
        let indexes = Vec::from_iter(topic.partitions.iter().map(|it| it.index));
        let (spec, isolation) = (OffsetSpec::Latest, Isolation::ReadCommitted);
        for (index, stable) in admin.offsets_at_leaders(topic, &indexes, spec, isolation).await {
            let (at, stable) = (TopicPartition::new(&**name, index), stable?);
            if ends.get(&at).is_some_and(|(end, _)| stable.offset < *end) {
                found.wait = Some(format!(
                    "a transaction or damage in {at}; see `milena txn list --hanging` and `milena \
                     cluster health`"
                ));
            }
        }
    }
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).to_vec();
    for listed in
        admin.list_transactions(&TransactionFilter { states, ..Default::default() }).await?
    {
        let id = listed.transactional_id;
        let described = admin.describe_transaction(&id).await?;
        if described.partitions.iter().any(|(topic, _)| topics.contains(topic)) {
            found.wait = Some(format!("the transaction of {id:?} to end"));
            if described.state == "Ongoing" {
                found.plan.push(format!("abort the open transaction of {id:?}"));
                found.open_transactions.push(id);
            }
        }
    }
    Ok(())
}

/// Reads the log start offsets of some topics, and the settings that move them.
async fn read_starts(
    client: &Client,
    metadata: &Metadata,
    names: &[&str],
) -> Result<(Offsets, TopicSettings), String> {
    let settings = describe_settings(&*client.any().await.map_err(sentence)?, names).await;
    Ok((read_offsets(client, metadata, names, EARLIEST).await?, settings.map_err(sentence)?))
}

/// Reads where one leader epoch of each selected partition ends. Leaves out those that fail.
async fn read_epoch_ends(
    client: &Client,
    metadata: &Metadata,
    epoch_of: &(dyn Fn(&TopicPartition) -> Option<LeaderEpoch> + Sync),
) -> Result<Offsets, ClientError> {
    let mut requests: BTreeMap<NodeId, OffsetForLeaderEpochRequest> = BTreeMap::new();
    for topic in metadata.topics.values() {
        for partition in &topic.partitions {
            let at = TopicPartition::new(&*topic.name, partition.index);
            let Some((leader, leader_epoch)) = partition.leader.zip(epoch_of(&at)) else {
                continue;
            };
            let partitions = vec![OffsetForLeaderEpochPartition {
                partition: partition.index,
                current_leader_epoch: partition.leader_epoch,
                leader_epoch,
            }];
            let wanted = OffsetForLeaderEpochTopic { topic: at.topic, partitions };
            requests.entry(leader).or_default().topics.push(wanted);
        }
    }
    let mut ends = BTreeMap::new();
    for (leader, request) in requests {
        for topic in client.broker(leader).await?.ask(&request).await?.topics {
            for found in topic.partitions.iter().filter(|it| it.end_offset >= Offset::ZERO) {
                let at = TopicPartition::new(topic.topic.clone(), found.partition);
                ends.insert(at, (found.end_offset, found.leader_epoch));
            }
        }
    }
    Ok(ends)
}

fn value<'a>(settings: &'a TopicSettings, topic: &str, key: &str) -> Option<&'a str> {
    Some(&settings.get(topic)?.as_ref().ok()?.iter().find(|it| it.key == key)?.value)
}

fn local_failure(error: impl Display) -> String {
    sentence(format_args!("a broker of this cluster, not of the source, fails: {error}; try again"))
}
