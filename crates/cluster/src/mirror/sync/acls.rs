//! The plan for ACLs. A copy grants nothing that its source denies, and nothing outside the link's
//! territory. A promoted topic keeps its entries, as do the groups that have moved with it.

use std::collections::BTreeSet;

use milena_protocol::acl::AclResourceType::{Topic, TransactionalId};

use super::access::{AccessPlan, AccessReading, AccessStep, GroupTopics, Ownership};
use super::acl::{ACL, Acl};
use super::destination::Destination;
use super::territory::{Role, Territory};
use crate::configs::broker_keys;

/// Starts the keys that an earlier format had for patterns on promoted resources.
const LATE: &str = "late ";
const OPEN: &str = "allow.everyone.if.no.acl.found is set here, so a mirror without an ACL is open \
                    to all users.";

impl Destination<'_> {
    /// Plans the ACLs, given those of this cluster, and the groups of the source and of this one.
    ///
    /// # Errors
    /// A sentence about a pattern that cannot be used.
    pub fn plan_acls(
        &self,
        source: &AccessReading,
        ours: &BTreeSet<Acl>,
        groups: [&GroupTopics; 2],
    ) -> Result<AccessPlan, String> {
        let owned = Ownership::new(self, source, |it| it.copies_acls);
        let fences = self.fenced.iter().map(|topic| Acl::fence(topic)).collect();
        let theirs = &(&source.acls - &fences);
        let territory = Territory::new(self, [theirs, ours], groups, owned.older.is_some())?;
        let renamed = theirs.iter().map(|it| it.on(&territory.local_name(&it.resources))).collect();
        let comparison = Comparison { theirs, renamed, ours, territory, owned };
        let mut plan = comparison.plan();
        let is_open = self.config.broker(broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND);
        plan.differences.extend(is_open.then(|| OPEN.to_owned()));
        Ok(plan)
    }
}

struct Comparison<'a> {
    theirs: &'a BTreeSet<Acl>,
    /// The source's ACLs with this cluster's topic names.
    renamed: BTreeSet<Acl>,
    ours: &'a BTreeSet<Acl>,
    territory: Territory<'a>,
    owned: Ownership<'a>,
}

impl Comparison<'_> {
    fn plan(&self) -> AccessPlan {
        let Self { ours, territory, owned, .. } = self;
        let mut plan = owned.begin_plan("ACLs that name no mirror");
        let (mut wanted, mut notes) = (self.copies(&mut plan), self.evidence());
        let (mut own, mut surplus, mut lasting) = (BTreeSet::new(), Vec::new(), Vec::new());
        for acl in *ours {
            let (key, original, is_wanted) =
                (acl.key(), territory.original(acl), wanted.contains(acl));
            let is_owned = owned.noted.contains(&key)
                || original.as_ref().is_some_and(|it| owned.adopts([&key, &it.key()], is_wanted));
            let is_yielded = owned.older.is_some()
                && (acl.resources.kind != Topic || acl.resources.start().is_some());
            if is_yielded && self.is_revoked_after_move(acl) {
                surplus.push(acl);
                continue;
            }
            let has_moved = is_owned && territory.has_moved(&acl.resources);
            if !is_owned {
                plan.differences.extend(self.is_only_here(acl, original).then(|| {
                    format!(
                        "Only this cluster has the ACL {acl}. Remove it here, or add it at the \
                         source."
                    )
                }));
                own.insert(acl.clone());
            } else if is_wanted || has_moved || is_yielded {
                notes.insert(key.clone());
            } else {
                surplus.push(acl);
            }
            let lasts = !acl.is_denial()
                && (has_moved || (is_owned && is_yielded) || owned.shared.contains(&key));
            lasting.extend(lasts.then_some((acl, has_moved)));
        }
        wanted.extend(surplus.iter().flat_map(|acl| self.heirs(acl, &lasting)));
        // A narrowed grant would outlive this cluster's own wider one.
        let added = wanted.difference(ours).filter(|it| it.is_denial() || !it.is_implied_by(&own));
        let (kept, removed): (Vec<&Acl>, _) =
            surplus.into_iter().partition(|it| wanted.contains(it));
        notes.extend(added.clone().chain(kept).map(Acl::key));
        let (denials, grants) = added.cloned().partition(Acl::is_denial);
        let (lifted, removed): (_, Vec<Acl>) =
            removed.into_iter().cloned().partition(Acl::is_denial);
        let (replaced, revoked) =
            removed.into_iter().partition(|it| territory.covers(&it.resources, &Role::Promoted));
        let changes = vec![
            AccessStep::Create(denials),
            AccessStep::Create(grants),
            AccessStep::Revoke(revoked),
            AccessStep::Delete(replaced),
            AccessStep::Delete(lifted),
        ];
        AccessPlan { steps: owned.record(changes, &notes, &[ACL, LATE]), ..plan }
    }

    /// The copies of the source's ACLs. Reports the grants that do not arrive whole.
    fn copies(&self, plan: &mut AccessPlan) -> BTreeSet<Acl> {
        let (denials, grants): (Vec<&Acl>, Vec<&Acl>) =
            self.theirs.iter().partition(|it| it.is_denial());
        let narrow = |denial: &&Acl| self.territory.narrow(denial, &[]);
        let mut wanted = BTreeSet::from_iter(denials.iter().flat_map(narrow).flatten());
        for grant in grants {
            let [copies, mut restrictions] = self.territory.narrow(grant, &denials);
            let whole = grant.on(&self.territory.local_name(&grant.resources));
            let is_user = self.territory.users.contains(Some(&grant.principal));
            let is_missed = (is_user || !copies.is_empty()) && !copies.contains(&whole);
            if is_missed && self.owned.older.is_none() && !whole.is_implied_by(self.ours) {
                let extent = if copies.is_empty() { "is not copied" } else { "is narrowed" };
                // Nothing replaces a grant on transactional ids, so its applications would fail.
                let is_needed = grant.resources.kind == TransactionalId;
                let lines = if is_needed { &mut plan.differences } else { &mut plan.left_out };
                lines.push(format!(
                    "The ACL {grant} {extent}, because it reaches beyond what the link mirrors. To \
                     grant all of it, add it here."
                ));
            }
            restrictions.retain(|it| !it.is_implied_by(&wanted));
            wanted.extend(copies.into_iter().chain(restrictions));
        }
        wanted
    }

    /// The notes from which a reversal learns what was revoked here: of the copies that only the
    /// source still has, and of the grants that have moved here while the link goes on.
    fn evidence(&self) -> BTreeSet<String> {
        let mut notes = BTreeSet::new();
        for acl in self.renamed.iter().filter(|it| self.owned.noted.contains(&it.key())) {
            let has_moved = self.territory.has_moved(&acl.resources);
            let is_split = !has_moved && self.territory.covers(&acl.resources, &Role::Own);
            notes.extend((!self.ours.contains(acl) && !is_split).then(|| acl.key()));
            notes.extend((has_moved && !acl.is_denial()).then(|| moved_key(acl)));
        }
        notes
    }

    /// Whether a grant has moved to the source with one application, and was revoked there.
    fn is_revoked_after_move(&self, acl: &Acl) -> bool {
        self.owned.exported.contains(&moved_key(acl))
            && !self.theirs.contains(acl)
            && !self.territory.covers(&acl.resources, &Role::Own)
    }

    /// Whether a reversal leaves an ACL of this cluster on its resources that the source lacks.
    fn is_only_here(&self, acl: &Acl, original: Option<Acl>) -> bool {
        let Self { territory, owned, .. } = self;
        let kind = acl.resources.kind;
        let mirrored =
            territory.sources(&acl.resources).filter(|_| kind == Topic || owned.older.is_none());
        let original =
            original.filter(|it| kind == Topic || territory.users.contains(Some(&it.principal)));
        owned.is_reversal
            && *acl != Acl::fence(&acl.resources.name)
            && mirrored
                .map(|it| acl.on(it))
                .chain(original)
                .any(|it| !it.is_implied_by(self.theirs))
    }

    /// What replaces an ACL that the link gives up. Promoted resources keep their part of it. So do
    /// the grants that it restricts and that this link does not revoke: those that have moved,
    /// those that it has yielded, and those of other links until they have followed the source.
    fn heirs(&self, acl: &Acl, lasting: &[(&Acl, bool)]) -> Vec<Acl> {
        let needs = |(grant, has_moved): &&(&Acl, bool)| {
            acl.is_denial()
                && (*has_moved
                    || acl.is_implied_by(&self.renamed)
                    || !grant.is_implied_by(&self.renamed))
        };
        let restricted = lasting
            .iter()
            .filter(needs)
            .filter_map(|(it, _)| acl.restricts(&it.principal, &it.resources));
        let promoted = self.territory.covered(&acl.resources, &Role::Promoted);
        promoted.chain(restricted).map(|it| acl.on(it)).collect()
    }
}

/// The reversal of one application yields to the link that goes on, and must still learn that a
/// grant was revoked.
fn moved_key(acl: &Acl) -> String {
    format!("{} moved", acl.key())
}
