//! This cluster as the plans of one link see it.

use std::collections::{BTreeMap, BTreeSet};

use crate::configs::ConfigResolver;
use crate::mirror::ledger::{self, FenceMethod, Link};
use crate::mirror::name_selector::NameSelector;
use crate::mirror::settings::LinkSettings;

const UNRANKED: &str = "the source denies DESCRIBE on the cluster, which a link needs to copy ACLs \
                        or quotas; allow it there, or give --acls=false --quotas=false";

/// The rank of a link of this cluster that is younger than all of the source's links from it.
pub fn next_access_rank<'a>(cluster_id: &str, source_links: impl Iterator<Item = &'a Link>) -> i64 {
    let opposite = source_links.filter(|it| it.source_cluster_id == cluster_id);
    opposite.map(|it| it.access_rank).max().unwrap_or(0).saturating_add(1)
}

/// A link as it will be once it is created, altered or reversed with these settings. `next_rank`
/// is the [`next_access_rank`], if the source shows its links.
///
/// # Errors
/// A sentence, if the link begins to copy ACLs or quotas and an opposite one may exist unseen.
pub fn previewed_link(
    known: Option<&Link>,
    settings: &LinkSettings,
    source_cluster_id: &str,
    is_reversal: bool,
    next_rank: Option<i64>,
) -> Result<Link, String> {
    let kept = known.filter(|it| !is_reversal && !settings.gains_access(&it.settings));
    let access_rank = kept.map(|it| it.access_rank).or(next_rank);
    if access_rank.is_none() && settings.copies_access() {
        return Err(UNRANKED.to_owned());
    }
    Ok(Link {
        settings: settings.clone(),
        source_cluster_id: source_cluster_id.to_owned(),
        is_reversal: is_reversal || known.is_some_and(|it| it.is_reversal),
        access_rank: access_rank.unwrap_or(0),
        ..Link::default()
    })
}

/// The destination of a link, which may not exist yet. Making a plan changes nothing.
#[derive(Debug)]
pub struct Destination<'a> {
    pub cluster_id: &'a str,
    pub config: ConfigResolver<'a>,
    pub(super) link_name: &'a str,
    pub link: &'a Link,
    pub(super) selector: NameSelector,
    /// The names here of the link's mirrors and promoted topics, by their names at the source.
    pub(super) names: BTreeMap<String, String>,
    /// Those that are copied now, and so neither paused nor promoted, by their names at the source.
    pub(super) copying: BTreeSet<String>,
    /// The topics that any link has taken over from the same source, by their names here.
    pub(super) promoted: BTreeSet<String>,
    /// The source's names of the topics that have moved here for good, and were deleted since.
    pub(super) retired: BTreeSet<String>,
    /// The source's topics that this cluster has fenced with an ACL.
    pub(super) fenced: Vec<String>,
}

impl<'a> Destination<'a> {
    /// # Errors
    /// A sentence about an invalid pattern.
    pub fn new(
        cluster_id: &'a str,
        config: ConfigResolver<'a>,
        link_name: &'a str,
        link: &'a Link,
    ) -> Result<Self, String> {
        let (mut names, mut copying, mut fenced) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        let (mut promoted, mut retired) = (BTreeSet::new(), BTreeSet::new());
        let entries = ledger::topics(config.image);
        for (id, entry) in entries.filter(|it| it.1.source.cluster_id == link.source_cluster_id) {
            let (source, is_own) = (&entry.source.name, entry.link == link_name);
            let fence = entry.held_fence.filter(|it| it.fence == FenceMethod::Acl);
            fenced.extend(fence.map(|_| source.clone()));
            let Some(name) = config.image.topic_by_id(id).map(|it| it.name().to_string()) else {
                retired.extend((is_own && entry.has_left(link)).then(|| source.clone()));
                continue;
            };
            promoted.extend((!entry.is_mirror()).then(|| name.clone()));
            copying.extend((is_own && entry.phase.is_copying()).then(|| source.clone()));
            names.extend(is_own.then(|| (source.clone(), name)));
        }
        let selector = link.settings.topic_selector()?;
        Ok(Self {
            cluster_id,
            config,
            link_name,
            link,
            selector,
            names,
            copying,
            promoted,
            retired,
            fenced,
        })
    }

    /// Plans as if a topic here were the mirror of the source's, as a reversal will make it.
    pub fn assume_mirror(&mut self, source: &str, name: &str) {
        self.promoted.remove(name);
        self.copying.insert(source.to_owned());
        self.names.insert(source.to_owned(), name.to_owned());
    }

    /// Plans as if the source's topics that the link is about to mirror were here, so that their
    /// ACLs arrive before they do.
    ///
    /// # Errors
    /// If matching exceeds its budget.
    pub fn assume_new_mirrors(&mut self, mut topics: Vec<&str>) -> Result<(), String> {
        topics.retain(|it| !self.names.contains_key(*it) && !self.retired.contains(*it));
        self.selector.retain(&mut topics, |name| name)?;
        for source in topics {
            let name = self.mirror_name(source);
            if !self.link.is_switched && self.check_name(&name, false).is_ok() {
                self.assume_mirror(source, &name);
            }
        }
        Ok(())
    }

    /// The name that the mirror of a source's topic has, or would get.
    pub fn mirror_name(&self, source: &str) -> String {
        let known = self.names.get(source).cloned();
        known.unwrap_or_else(|| format!("{}{source}", self.link.settings.prefix))
    }

    /// The source's topics whose records and settings the link copies now.
    pub fn copied_topics(&self) -> impl Iterator<Item = &str> {
        self.copying.iter().map(String::as_str)
    }

    /// The names of the mirrors, at the source and here.
    pub(super) fn mirrors(&self) -> impl Iterator<Item = (&String, &String)> {
        self.names.iter().filter(|(_, name)| !self.promoted.contains(*name))
    }
}
