//! What the plans for ACLs and quotas share. The ledger lists the entries that the source owns, and
//! a link changes and removes no others. Of two links in opposite directions, only the older copies
//! the entries that name no single topic.

use std::collections::{BTreeMap, BTreeSet};

use super::acl::{ACL, Acl};
use super::destination::Destination;
use super::quota::{QUOTA, QuotaKey};
use crate::metadata::image::MetadataImage;
use crate::mirror::ledger::{self, Link, MirroredTopic};
use crate::mirror::settings::LinkSettings;

/// The topics that each group of a cluster reads.
pub type GroupTopics = BTreeMap<String, BTreeSet<String>>;

/// What a round has read of the source for both plans.
#[derive(Clone, Debug, Default)]
pub struct AccessReading {
    pub acls: BTreeSet<Acl>,
    /// Its links by name, each with its topics and the number of those that it hides.
    pub links: BTreeMap<String, (Link, Vec<MirroredTopic>, usize)>,
    /// Its [`copied_from`] this cluster. If it lacks such an entry, that was revoked there.
    pub exported: BTreeSet<String>,
}

/// One request to this cluster. No step leaves a permission wider than it is before or after the
/// plan, even if it is applied in part.
#[derive(Clone, Debug, PartialEq)]
pub enum AccessStep {
    /// Records in the ledger that the source owns these entries.
    Note(Vec<String>),
    Create(Vec<Acl>),
    /// Deletes grants, of which no promoted resource keeps a part.
    Revoke(Vec<Acl>),
    Delete(Vec<Acl>),
    SetQuota(QuotaKey, Option<f64>),
    Forget(Vec<String>),
}

impl AccessStep {
    /// A grant that cannot be created must not hold up revocations.
    pub fn runs_after_failure(&self) -> bool {
        matches!(self, Self::Revoke(_))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessPlan {
    pub steps: Vec<AccessStep>,
    /// What stays different and needs the operator, one sentence each.
    pub differences: Vec<String>,
    /// What the link leaves out by design, one sentence each.
    pub left_out: Vec<String>,
}

impl AccessPlan {
    /// What it changes, as lines that follow "The link will".
    pub fn describe(&self) -> Vec<String> {
        let lines =
            |verb, acls: &[Acl]| acls.iter().map(|it| format!("{verb} the ACL {it}")).collect();
        let describe = |step: &AccessStep| match step {
            AccessStep::Create(acls) => lines("add", acls),
            AccessStep::Revoke(acls) | AccessStep::Delete(acls) => lines("remove", acls),
            AccessStep::SetQuota(key, Some(value)) => {
                vec![format!("set the quota {key} to {value}")]
            }
            AccessStep::SetQuota(key, None) => vec![format!("remove the quota {key}")],
            AccessStep::Note(_) | AccessStep::Forget(_) => Vec::new(),
        };
        self.steps.iter().flat_map(describe).collect()
    }
}

/// The keys of the ACLs and quotas that this cluster's links have copied from a cluster.
pub fn copied_from(image: &MetadataImage, cluster_id: &str) -> Vec<String> {
    let links = ledger::links(image).into_iter().filter(|it| it.1.source_cluster_id == cluster_id);
    let keys = links.flat_map(|(name, _)| ledger::copied_entries(image, &name));
    keys.filter(|key| key.starts_with(ACL) || key.starts_with(QUOTA)).collect()
}

/// What shows that the source owns an entry here, by the ledger's keys.
pub(super) struct Ownership<'a> {
    /// What this link has copied or adopted.
    pub(super) noted: BTreeSet<String>,
    /// What other links have copied from the same source.
    pub(super) shared: BTreeSet<String>,
    pub(super) exported: &'a BTreeSet<String>,
    pub(super) is_reversal: bool,
    /// An older link of the source that copies this kind of entries from this cluster.
    pub(super) older: Option<&'a String>,
}

impl<'a> Ownership<'a> {
    pub(super) fn new(
        here: &Destination<'_>,
        source: &'a AccessReading,
        copies: fn(&LinkSettings) -> bool,
    ) -> Self {
        let (image, own) = (here.config.image, here.link);
        let mut others = ledger::links(image);
        others.retain(|name, it| {
            name != here.link_name && it.source_cluster_id == own.source_cluster_id
        });
        let opposite =
            || source.links.iter().filter(|(_, it)| it.0.source_cluster_id == here.cluster_id);
        let age = |link: &Link| (link.access_rank, link.source_cluster_id.clone());
        let older = opposite().find(|(_, (link, topics, hidden))| {
            let has_ended = link.has_ended(topics.iter()) && (link.is_switched || *hidden == 0);
            copies(&link.settings) && !has_ended && age(link) < age(own)
        });
        Self {
            noted: ledger::copied_entries(image, here.link_name).into_iter().collect(),
            shared: others.keys().flat_map(|name| ledger::copied_entries(image, name)).collect(),
            exported: &source.exported,
            // A stored reversal of format 4 has no mark.
            is_reversal: own.is_reversal
                || opposite().flat_map(|(_, it)| &it.1).any(|it| !it.is_mirror()),
            older: older.map(|(name, _)| name),
        }
    }

    /// Whether the link takes over an entry that it has not created, given its keys in this cluster
    /// and at the source.
    pub(super) fn adopts(&self, [key, source_key]: [&str; 2], is_equal: bool) -> bool {
        let is_copy = is_equal && (self.is_reversal || self.shared.contains(key));
        is_copy || self.exported.contains(source_key)
    }

    /// Begins a plan, which says so if the link yields these entries to an older one.
    pub(super) fn begin_plan(&self, entries: &str) -> AccessPlan {
        let why = |link| {
            format!(
                "{entries} are not copied, because link {link} of the source copies them from this \
                 cluster. Change them here."
            )
        };
        AccessPlan { differences: self.older.iter().map(why).collect(), ..AccessPlan::default() }
    }

    /// Surrounds changes with the steps that make `notes` the ledger's keys of a kind.
    pub(super) fn record(
        &self,
        changes: Vec<AccessStep>,
        notes: &BTreeSet<String>,
        kinds: &[&str],
    ) -> Vec<AccessStep> {
        let is_of_kind = |key: &&String| kinds.iter().any(|start| key.starts_with(start));
        let new = AccessStep::Note(notes.difference(&self.noted).cloned().collect());
        let stale = self.noted.difference(notes).filter(is_of_kind).cloned().collect();
        [vec![new], changes, vec![AccessStep::Forget(stale)]].concat()
    }
}
