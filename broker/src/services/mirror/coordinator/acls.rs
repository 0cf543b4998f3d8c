//! Decides which ACLs a link creates and removes. A copy never grants more than its source, and a
//! promoted topic owns its entries, as do the groups that have moved with it.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::admin::{Acl, AclOperation, AclPatternType, AclPermission, AclResourceType};
use milena_replication::replicas::planted::MirrorBug;

/// Starts the ledger's key for an ACL.
const ACL: &str = "acl ";
/// Starts its key for a pattern that has reached a resource only after its promotion.
const LATE: &str = "late ";
const EVERYONE: &str = "User:*";

type Resource = (AclResourceType, String);

/// What shows that the source owns an ACL or a quota here, by the ledger's keys.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// What this link has copied or adopted.
    pub(super) noted: BTreeSet<String>,
    /// What other links have copied from the same source.
    pub(super) shared: BTreeSet<String>,
    /// What the source has copied from this cluster. If it lacks one, that was revoked there.
    pub(super) exported: BTreeSet<String>,
    pub(super) is_reversal: bool,
}

impl Ownership {
    /// Whether the link takes over an entry that it has not created, given its keys in this cluster
    /// and at the source.
    pub(super) fn adopts(&self, [key, source_key]: [&str; 2], is_equal: bool) -> bool {
        let is_copy = is_equal && (self.is_reversal || self.shared.contains(key));
        (is_copy || self.exported.contains(source_key)) && !MirrorBug::AccessNotAdopted.is_planted()
    }
}

/// The resources of a link, by their names here.
#[derive(Debug, Default)]
pub(super) struct AclScope {
    pub(super) prefix: String,
    /// The mirrors and the promoted topics, by their names at the source.
    pub(super) names: BTreeMap<String, String>,
    /// The mirrors, and the groups that read them.
    pub(super) mirrored: BTreeSet<Resource>,
    /// The promoted topics, and the groups that read those and no mirror.
    pub(super) promoted: BTreeSet<Resource>,
    /// The selected names that no topic has yet.
    pub(super) expected: BTreeSet<String>,
    /// The topics that the source mirrors from this cluster.
    pub(super) exported: BTreeSet<String>,
    /// Whether a link in the other direction copies the ACLs that name no single topic.
    pub(super) yields: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Source,
    /// The link leaves the ACL alone, even if it has created it.
    Destination,
    /// The ACL concerns nothing that the link copies.
    Unrelated,
}

/// The changes in their order, in which no permission is wider in between.
#[derive(Debug, Default)]
pub(super) struct AclPlan {
    pub(super) noted: Vec<String>,
    pub(super) added: Vec<Acl>,
    pub(super) removed: Vec<Acl>,
    pub(super) forgotten: Vec<String>,
    /// The ACLs on the link's resources that only this cluster has, and that stay.
    pub(super) local: Vec<Acl>,
}

impl AclScope {
    pub(super) fn plan(
        &self,
        theirs: Vec<Acl>,
        ours: &BTreeSet<Acl>,
        owned: &Ownership,
    ) -> AclPlan {
        let (mut plan, mut notes) = (AclPlan::default(), BTreeSet::new());
        let theirs = self.translate(theirs);
        let present: BTreeSet<String> = theirs.iter().map(acl_key).collect();
        let moved = theirs.iter().filter(|acl| {
            !(is_denial(acl) || names_one_topic(acl))
                && self.is_promoted(acl)
                && owned.noted.contains(&acl_key(acl))
        });
        notes.extend(moved.map(moved_key));
        let revoked: BTreeSet<String> =
            theirs.iter().filter(|acl| !ours.contains(*acl)).map(acl_key).collect();
        let mut wanted = self.select(theirs, ours);
        let sources: BTreeMap<&String, &String> = self.names.iter().map(|(a, b)| (b, a)).collect();
        for acl in ours {
            let (key, owner, is_wanted) = (acl_key(acl), self.owner(acl), wanted.contains(acl));
            if self.yields && !present.contains(&key) && owned.exported.contains(&moved_key(acl)) {
                plan.removed.push(acl.clone());
                continue;
            }
            let source = sources.get(&acl.resource_name).filter(|_| names_one_topic(acl));
            let source_key = source.map_or_else(|| key.clone(), |it| acl_key(&literal(acl, it)));
            let is_adopted = owner == Owner::Source && owned.adopts([&key, &source_key], is_wanted);
            if !is_adopted && !owned.noted.contains(&key) {
                plan.local.extend((owner == Owner::Source && !is_wanted).then(|| acl.clone()));
                continue;
            }
            let is_removed = !is_wanted && owner != Owner::Destination;
            for name in covered(&self.promoted, acl) {
                let late = late_key(acl, name);
                match (owned.noted.contains(&late), is_removed) {
                    (true, false) => drop(notes.insert(late)),
                    (false, true) => drop(wanted.insert(literal(acl, name))),
                    _ => {}
                }
            }
            match is_removed {
                true => plan.removed.push(acl.clone()),
                false => drop(notes.insert(key)),
            }
        }
        for acl in wanted.difference(ours) {
            notes.insert(acl_key(acl));
            let late = covered(&self.promoted, acl).filter(|_| is_pattern(acl));
            notes.extend(late.map(|name| late_key(acl, name)));
            plan.added.push(acl.clone());
        }
        plan.added.sort_by_key(|acl| !is_denial(acl));
        plan.removed.sort_by_key(is_denial);
        plan.noted = notes.difference(&owned.noted).cloned().collect();
        // The note of an ACL that only the source still has is evidence for a reversal.
        let is_stale =
            |key: &&String| key.starts_with(LATE) || (is_acl_key(key) && !revoked.contains(*key));
        plan.forgotten = owned.noted.difference(&notes).filter(is_stale).cloned().collect();
        plan
    }

    fn is_promoted(&self, acl: &Acl) -> bool {
        acl.resource_name != "*"
            && covered(&self.mirrored, acl).next().is_none()
            && covered(&self.promoted, acl).next().is_some()
    }

    fn owner(&self, acl: &Acl) -> Owner {
        let name = &acl.resource_name;
        let is_mirrored = covered(&self.mirrored, acl).next().is_some();
        match acl.resource_type {
            _ if self.is_promoted(acl) => Owner::Destination,
            _ if names_one_topic(acl) => match is_mirrored {
                true => Owner::Source,
                false if self.exported.contains(name) => Owner::Destination,
                false if self.expected.contains(name) && !self.yields => Owner::Source,
                false => Owner::Unrelated,
            },
            _ if self.yields => Owner::Destination,
            AclResourceType::Topic | AclResourceType::Group | AclResourceType::TransactionalId => {
                Owner::Source
            }
            // The source's administrators get no power over this cluster.
            AclResourceType::Cluster if acl.operation == AclOperation::IdempotentWrite => {
                Owner::Source
            }
            _ => Owner::Unrelated,
        }
    }

    /// The source's ACLs with this cluster's topic names.
    fn translate(&self, theirs: Vec<Acl>) -> Vec<Acl> {
        let (prefix, mut translated) = (self.prefix.as_str(), Vec::new());
        // A pattern does not reach these topics here as it does at the source.
        let mut apart: Vec<(&String, &String)> = self.names.iter().collect();
        apart.retain(|(source, own)| {
            self.yields || own.strip_prefix(prefix) != Some(source.as_str())
        });
        for acl in theirs {
            let mut copy = acl.clone();
            if acl.resource_type != AclResourceType::Topic {
                translated.push(copy);
                continue;
            }
            match self.names.get(&acl.resource_name) {
                Some(own) if !is_pattern(&acl) => copy.resource_name.clone_from(own),
                _ if start(&acl) == Some("") && !prefix.is_empty() => {
                    (copy.resource_name, copy.pattern) = (prefix.into(), AclPatternType::Prefixed);
                }
                _ => copy.resource_name.insert_str(0, prefix),
            }
            let mut is_wider = false;
            for (source, own) in &apart {
                let (there, here) = (covers(&acl, source), covers(&copy, own));
                is_wider |= here && !there && !(is_denial(&acl) && is_pattern(&acl));
                if there && is_denial(&acl) && (self.yields || !here) {
                    translated.push(literal(&acl, own));
                }
            }
            translated.extend((!is_wider).then_some(copy));
        }
        translated
    }

    /// Takes the ACLs that the source owns, and of the other denials what restricts those.
    fn select(&self, mut theirs: Vec<Acl>, ours: &BTreeSet<Acl>) -> BTreeSet<Acl> {
        if MirrorBug::DenialNotCopied.is_planted() {
            theirs.retain(|it| !names_one_topic(it) || covered(&self.mirrored, it).count() > 0);
        }
        let (copied, others): (Vec<Acl>, Vec<Acl>) =
            theirs.into_iter().partition(|acl| self.owner(acl) == Owner::Source);
        let mut wanted = BTreeSet::new();
        for denial in others.iter().filter(|acl| is_denial(acl) && !self.yields) {
            let is_unrelated = self.owner(denial) == Owner::Unrelated;
            let grants = copied.iter().filter(|it| !is_denial(it));
            for (grant, restriction) in grants.filter_map(|it| Some((it, restrict(it, denial)?))) {
                wanted.extend((is_unrelated || !ours.contains(grant)).then_some(restriction));
            }
        }
        wanted.extend(copied);
        wanted
    }
}

/// The part of a denial that concerns a grant's principal, so that it spares this cluster's users.
fn restrict(grant: &Acl, denial: &Acl) -> Option<Acl> {
    let overlaps = grant.resource_type == denial.resource_type
        && (covers(grant, &denial.resource_name) || covers(denial, &grant.resource_name));
    let principal = match (grant.principal.as_str(), denial.principal.as_str()) {
        _ if !overlaps => return None,
        (EVERYONE, one) | (one, EVERYONE) => one,
        (granted, denied) => (granted == denied).then_some(denied)?,
    };
    let operation = match (denial.resource_type, denial.operation) {
        (AclResourceType::Cluster, AclOperation::All) => grant.operation,
        (AclResourceType::Cluster, _) => return None,
        (_, operation) => operation,
    };
    Some(Acl { principal: principal.to_owned(), operation, ..denial.clone() })
}

/// How the names that a pattern covers begin; `None` for a single name.
fn start(acl: &Acl) -> Option<&str> {
    match acl.pattern {
        AclPatternType::Prefixed => Some(&acl.resource_name),
        _ => (acl.resource_name == "*").then_some(""),
    }
}

pub(super) fn covers(acl: &Acl, name: &str) -> bool {
    start(acl).map_or(acl.resource_name == name, |start| name.starts_with(start))
}

fn covered<'a>(resources: &'a BTreeSet<Resource>, acl: &'a Acl) -> impl Iterator<Item = &'a str> {
    let first = (acl.resource_type, start(acl).unwrap_or(&acl.resource_name).to_owned());
    resources.range(first..).map_while(|(kind, name)| {
        (*kind == acl.resource_type && covers(acl, name)).then_some(name.as_str())
    })
}

fn is_pattern(acl: &Acl) -> bool {
    start(acl).is_some()
}

pub(super) fn names_one_topic(acl: &Acl) -> bool {
    acl.resource_type == AclResourceType::Topic && !is_pattern(acl)
}

pub(super) fn is_denial(acl: &Acl) -> bool {
    acl.permission == AclPermission::Deny
}

fn literal(acl: &Acl, name: &str) -> Acl {
    Acl { resource_name: name.to_owned(), pattern: AclPatternType::Literal, ..acl.clone() }
}

pub(super) fn acl_key(acl: &Acl) -> String {
    let codes =
        [acl.resource_type.code(), acl.pattern.code(), acl.operation.code(), acl.permission.code()];
    format!("{ACL}{}", serde_json::json!([codes, acl.resource_name, acl.principal, acl.host]))
}

/// Notes a grant that has moved here with one application, while the link goes on. The reversal of
/// that application yields, and must still learn that the grant was revoked.
fn moved_key(acl: &Acl) -> String {
    format!("{} moved", acl_key(acl))
}

fn late_key(acl: &Acl, name: &str) -> String {
    format!("{LATE}{} {name}", acl_key(acl))
}

/// Whether a key of the ledger stands for an ACL.
pub(super) fn is_acl_key(key: &str) -> bool {
    key.starts_with(ACL)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `+USER:TOPIC` and `-USER:TOPIC`. A final `~` makes the topic a prefix.
    fn acls(text: &str) -> Vec<Acl> {
        let parse = |word: &str| {
            let (user, name) = word[1..].split_once(':').unwrap();
            let (user, topic) = (format!("User:{user}"), name.trim_end_matches('~'));
            let mut acl = Acl::allow(user, AclOperation::Read, AclResourceType::Topic, topic);
            if word.starts_with('-') {
                acl.permission = AclPermission::Deny;
            }
            if name != topic {
                acl.pattern = AclPatternType::Prefixed;
            }
            acl
        };
        text.split_whitespace().map(parse).collect()
    }

    /// A link with the mirror `t`.
    #[derive(Default)]
    struct Site {
        scope: AclScope,
        ours: BTreeSet<Acl>,
        owned: Ownership,
    }

    impl Site {
        fn of_source(name: &str) -> Self {
            let mut site = Self::default();
            site.scope.names.insert(name.into(), "t".into());
            site.scope.mirrored.insert((AclResourceType::Topic, "t".into()));
            site
        }

        #[track_caller]
        fn assert_copy(&mut self, theirs: &str, expected: &str) {
            for _ in 0..2 {
                let plan = self.scope.plan(acls(theirs), &self.ours, &self.owned);
                self.ours.extend(plan.added);
                self.ours.retain(|acl| !plan.removed.contains(acl));
                self.owned.noted.extend(plan.noted);
                self.owned.noted.retain(|key| !plan.forgotten.contains(key));
                assert_eq!(self.ours, acls(expected).into_iter().collect());
            }
        }
    }

    #[test]
    fn a_denial_on_another_topic_is_copied_as_far_as_a_copied_pattern_needs_it() {
        Site::of_source("t").assert_copy("+a:* -a:x -b:x -*:y +c:x", "+a:* -a:x -a:y");
    }

    #[test]
    fn patterns_grant_no_more_on_a_mirror_with_another_name() {
        let mut site = Site::of_source("east.t");
        site.assert_copy("+a:* -a:east~ +b:t~ +c:t +d:east.t", "+a:* -a:east~ -a:t +d:t");
    }

    #[test]
    fn a_promoted_topic_keeps_what_patterns_had_granted_before_its_promotion() {
        let mut site = Site::of_source("t");
        site.assert_copy("+a:* +b:p~", "+a:* +b:p~");
        site.scope.promoted.insert((AclResourceType::Topic, "p1".into()));
        site.assert_copy("+a:* -a:p1 +c:* +d:* -d:p1", "+a:* +b:p~ +c:* +d:* -d:p1");
        site.assert_copy("", "+a:p1 +b:p~ -d:p1");
    }

    #[test]
    fn a_link_that_yields_copies_what_restricts_its_mirrors() {
        let mut site = Site::of_source("t");
        site.scope.yields = true;
        site.assert_copy("+*:t -a:* +b:*", "+*:t -a:t");
    }
}
