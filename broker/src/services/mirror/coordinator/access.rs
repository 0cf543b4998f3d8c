//! Copies ACLs and quotas. The ledger lists those that the source owns, and the link changes and
//! removes no others. Of two links in opposite directions, only the older copies the entries that
//! name no single topic.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::admin::{Acl, AclFilter, AclResourceType, Admin, QuotaEntity, Quotas};
use milena_client::{ClientError, Refused};
use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::ledger::{self, FenceMethod, Link};
use milena_cluster::mirror::selection::is_internal_topic;
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::mirror::{
    COPIED_FROM, CheckRequest, CheckScope, MirrorsQuery, NodeLink, NodeMirrors, SourceCheck,
};
use milena_reports::status::query_over;

use super::super::source::sentence;
use super::super::state::Mirrors;
use super::acls::{AclPlan, AclScope, Ownership, is_acl_key, is_denial, names_one_topic};
use super::fence::fence_acl;
use super::group_reading::read_selected;
use super::round::Round;

const QUOTA: &str = "quota ";
const CHANGED_TOGETHER: usize = 1000;
const MAX_DIFFERENCES: usize = 200;

/// Makes the entries that the source owns equal to its own, and lists what still differs.
pub(super) async fn copy(
    round: Round<'_>,
    source: &Admin,
    differences: &mut Vec<String>,
) -> Result<(), String> {
    let Round { mirrors, view, local, .. } = round;
    let image = mirrors.metadata.image_owned();
    let mut comparison =
        Comparison::begin(mirrors, &image, (&view.name, &view.link), [source, local]).await?;
    let acls =
        async { apply_acls(round, comparison.plan_acls(BTreeMap::new()).await?).await }.await;
    let quotas = async { apply_quotas(round, comparison.plan_quotas().await?).await }.await;
    *differences = limited(comparison.differences);
    acls.and(quotas)
}

/// Says which entries a link would leave different, and which ones a reversal would change.
pub async fn preview_access(
    mirrors: &Mirrors,
    source: &Admin,
    request: &CheckRequest,
    check: &SourceCheck,
) -> Result<Vec<String>, String> {
    let image = mirrors.metadata.image_owned();
    let kinds = |it: &LinkSettings| [it.copies_acls, it.copies_quotas];
    let is_reversal = request.scope == CheckScope::Reversal;
    let known = ledger::link(&image, &request.link)
        .filter(|it| !is_reversal && kinds(&it.settings) == kinds(&request.settings));
    let link = Link {
        settings: request.settings.clone(),
        source_cluster_id: check.cluster_id.clone(),
        is_reversal,
        copies_access_since: known.map_or(i64::MAX, |it| it.copies_access_since),
        ..Link::default()
    };
    let local = Admin::new(mirrors.brokers.client().await.map_err(sentence)?);
    let mut comparison =
        Comparison::begin(mirrors, &image, (&request.link, &link), [source, &local]).await?;
    let topics = check.topics.iter().filter(|(_, topic)| topic.problem.is_none());
    let topics = topics.map(|(name, topic)| (name.clone(), topic.mirror.clone())).collect();
    let (acls, quotas) = (comparison.plan_acls(topics).await?, comparison.plan_quotas().await?);
    let mut lines = comparison.differences;
    if !is_reversal {
        return Ok(limited(lines));
    }
    lines.extend(acls.removed.iter().map(|acl| format!("The link removes the ACL {acl}.")));
    lines.extend(acls.added.iter().map(|acl| format!("The link adds the ACL {acl}.")));
    lines.extend(quotas.changes.iter().map(|(entity, name, value)| match value {
        Some(value) => format!("The link sets the quota {name} of {entity} to {value}."),
        None => format!("The link removes the quota {name} of {entity}."),
    }));
    Ok(limited(lines))
}

/// The keys of the ACLs and quotas that this cluster's links have copied from a cluster.
pub fn copied_from(image: &MetadataImage, cluster_id: &str) -> Vec<String> {
    let links =
        ledger::links(image).into_iter().filter(|(_, it)| it.source_cluster_id == cluster_id);
    let keys = links.flat_map(|(name, _)| ledger::copied_entries(image, &name));
    keys.filter(|key| is_acl_key(key) || key.starts_with(QUOTA)).collect()
}

/// The comparison of both clusters for one link, which may not exist yet.
struct Comparison<'a> {
    mirrors: &'a Mirrors,
    image: &'a MetadataImage,
    name: &'a str,
    link: &'a Link,
    source: &'a Admin,
    local: &'a Admin,
    /// The source's links from this cluster.
    opposite: BTreeMap<String, NodeLink>,
    owned: Ownership,
    differences: Vec<String>,
}

#[derive(Default)]
struct QuotaPlan {
    noted: Vec<String>,
    changes: Vec<(QuotaEntity, String, Option<f64>)>,
    forgotten: Vec<String>,
}

impl<'a> Comparison<'a> {
    async fn begin(
        mirrors: &'a Mirrors,
        image: &'a MetadataImage,
        (name, link): (&'a str, &'a Link),
        [source, local]: [&'a Admin; 2],
    ) -> Result<Self, String> {
        let mut opposite = read_report(source, "").await?.links;
        opposite.retain(|_, it| it.link.source_cluster_id == mirrors.cluster_id);
        let exported = read_report(source, &format!("{COPIED_FROM}{}", mirrors.cluster_id)).await?;
        let has_promoted = |it: &NodeLink| it.topics.values().any(|it| !it.entry.is_mirror());
        let owned = Ownership {
            noted: ledger::copied_entries(image, name).into_iter().collect(),
            shared: copied_from(image, &link.source_cluster_id).into_iter().collect(),
            exported: exported.copied_access.into_iter().collect(),
            // A stored reversal of format 4 has no mark.
            is_reversal: link.is_reversal || opposite.values().any(has_promoted),
        };
        Ok(Self {
            mirrors,
            image,
            name,
            link,
            source,
            local,
            opposite,
            owned,
            differences: Vec::new(),
        })
    }

    /// Whether an older link copies a kind of entries in the other direction.
    fn yields(&mut self, kind: &str, copies: fn(&Link) -> bool) -> bool {
        let age = |link: &Link| (link.copies_access_since, link.source_cluster_id.clone());
        let older = self.opposite.iter().find(|(_, it)| {
            let has_ended = it.link.has_ended(it.topics.values().map(|it| &it.entry))
                && (it.link.is_switched || it.hidden_topics == 0);
            copies(&it.link) && !has_ended && age(&it.link) < age(self.link)
        });
        self.differences.extend(older.map(|(name, _)| {
            format!(
                "{kind} are not copied, because link {name} of the source copies them from this \
                 cluster. Change them here."
            )
        }));
        older.is_some()
    }

    /// `names` are the topics that are about to become mirrors, by their names at the source.
    async fn plan_acls(&mut self, names: BTreeMap<String, String>) -> Result<AclPlan, String> {
        if !self.link.settings.copies_acls {
            return Ok(AclPlan::default());
        }
        let all = AclFilter::default();
        let mut theirs = self.source.describe_acls(&all).await.map_err(source_failure)?;
        let ours = self.local.describe_acls(&all).await;
        let ours = ours.map_err(|error| sentence(format_args!("in this cluster, {error}")))?;
        let mut scope = AclScope {
            prefix: self.link.settings.prefix.clone(),
            mirrored: names.values().map(|it| (AclResourceType::Topic, it.clone())).collect(),
            names,
            yields: self.yields("ACLs that name no mirror", |it| it.settings.copies_acls),
            ..AclScope::default()
        };
        let fences = self.add_topics(&mut scope);
        theirs.retain(|acl| !fences.contains(acl));
        self.add_expected(&mut scope, [&theirs, &ours])?;
        self.add_groups(&mut scope).await?;
        let plan = scope.plan(theirs, &ours.into_iter().collect(), &self.owned);
        if self.mirrors.resolver(self.image).broker(broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND) {
            let open = "allow.everyone.if.no.acl.found is set here, so a mirror without an ACL is \
                        open to all users.";
            self.differences.push(open.to_owned());
        }
        let local = plan
            .local
            .iter()
            .filter(|it| self.owned.is_reversal && **it != fence_acl(&it.resource_name));
        self.differences.extend(local.map(|acl| {
            format!("Only this cluster has the ACL {acl}. Remove it here, or add it at the source.")
        }));
        Ok(plan)
    }

    /// Returns the fences that this cluster has placed at the source.
    fn add_topics(&self, scope: &mut AclScope) -> BTreeSet<Acl> {
        let (image, mut fences) = (self.image, BTreeSet::new());
        let source = &self.link.source_cluster_id;
        for (id, entry) in ledger::topics(image).filter(|(_, it)| it.source.cluster_id == *source) {
            let fence = entry.held_fence.filter(|it| it.fence == FenceMethod::Acl);
            fences.extend(fence.map(|_| fence_acl(&entry.source.name)));
            let Some(name) = image.topic_by_id(id).map(|it| it.name().to_string()) else {
                continue;
            };
            let topic = (AclResourceType::Topic, name.clone());
            if !entry.is_mirror() && !scope.mirrored.contains(&topic) {
                scope.promoted.insert(topic);
            } else if entry.link == self.name {
                scope.mirrored.insert(topic);
            }
            scope.names.extend((entry.link == self.name).then_some((entry.source.name, name)));
        }
        let exported = self.opposite.values().flat_map(|it| &it.topics);
        let exported = exported.filter(|(_, topic)| topic.entry.is_mirror());
        scope.exported = exported.map(|(name, _)| format!("{}{name}", scope.prefix)).collect();
        fences
    }

    fn add_expected(&self, scope: &mut AclScope, acls: [&[Acl]; 2]) -> Result<(), String> {
        let acls = acls.into_iter().flatten().filter(|acl| names_one_topic(acl));
        let mut names: Vec<&str> = acls.map(|acl| acl.resource_name.as_str()).collect();
        self.link.settings.topic_selector()?.retain(&mut names, |name| name)?;
        scope.expected = names.iter().map(|name| format!("{}{name}", scope.prefix)).collect();
        scope.expected.retain(|name| self.image.topic(name).is_none() && !is_internal_topic(name));
        Ok(())
    }

    async fn add_groups(&self, scope: &mut AclScope) -> Result<(), String> {
        if scope.promoted.is_empty() {
            return Ok(());
        }
        for (id, group) in read_selected(self.local, self.image, &|_| Ok(())).await? {
            let topics = group.offsets.keys().map(|at| &at.topic).chain(&group.unstable);
            let topics: Vec<_> =
                topics.map(|it| (AclResourceType::Topic, it.to_string())).collect();
            if topics.iter().any(|it| scope.mirrored.contains(it)) {
                scope.mirrored.insert((AclResourceType::Group, id));
            } else if id != "*" && topics.iter().any(|it| scope.promoted.contains(it)) {
                scope.promoted.insert((AclResourceType::Group, id));
            }
        }
        Ok(())
    }

    async fn plan_quotas(&mut self) -> Result<QuotaPlan, String> {
        let mut plan = QuotaPlan::default();
        if !self.link.settings.copies_quotas
            || self.yields("Quotas", |it| it.settings.copies_quotas)
        {
            return Ok(plan);
        }
        let theirs = by_key(self.source.quotas().await.map_err(source_failure)?);
        let ours = by_key(self.local.quotas().await.map_err(sentence)?);
        let only_ours = ours.iter().filter(|(key, _)| !theirs.contains_key(*key));
        for (key, (entity, name, _)) in theirs.iter().chain(only_ours) {
            let [here, there] = [&ours, &theirs].map(|quotas| quotas.get(key).map(|it| it.2));
            let is_equal = here.map(f64::to_bits) == there.map(f64::to_bits);
            let is_noted = self.owned.noted.contains(key);
            if is_noted || here.is_none() || self.owned.adopts([key, key], is_equal) {
                plan.noted.extend((!is_noted && there.is_some()).then(|| key.clone()));
                plan.changes.extend((!is_equal).then(|| (entity.clone(), name.clone(), there)));
            } else if !is_equal && (there.is_some() || self.owned.is_reversal) {
                self.differences.push(format!(
                    "The quota {name} of {entity} differs. Remove it here to follow the source."
                ));
            }
        }
        let is_gone = |key: &&String| key.starts_with(QUOTA) && !theirs.contains_key(*key);
        plan.forgotten = self.owned.noted.iter().filter(is_gone).cloned().collect();
        Ok(plan)
    }
}

fn source_failure(error: ClientError) -> String {
    let is_denied = error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    let remedy = "; allow DESCRIBE on that cluster, and DESCRIBE_CONFIGS for quotas";
    sentence(format_args!("at the source, {error}{}", if is_denied { remedy } else { "" }))
}

/// Reads a report of a Milena source. It is empty for a user who may not read its ACLs either.
async fn read_report(source: &Admin, name: &str) -> Result<NodeMirrors, String> {
    let connection = source.client().any().await.map_err(sentence)?;
    match query_over(&connection, NodeId::NONE, &MirrorsQuery(name)).await {
        Err(error) if error.code() != Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            Err(sentence(error))
        }
        report => Ok(report.ok().flatten().unwrap_or_default()),
    }
}

/// A round that has waited for a lost source continues when that returns, long after the failover.
fn require_no_failover(round: Round<'_>) -> Result<(), String> {
    let image = round.mirrors.metadata.image_owned();
    let mut mirrors = round.view.topics.iter().filter(|(_, topic)| topic.entry.is_mirror());
    match mirrors.all(|(id, _)| ledger::topic(&image, *id).is_some_and(|it| it.is_mirror())) {
        true => Ok(()),
        false => Err("the link's topics have changed during the comparison".to_owned()),
    }
}

async fn apply_acls(round: Round<'_>, plan: AclPlan) -> Result<(), String> {
    require_no_failover(round)?;
    round.note(plan.noted, true).await?;
    // A grant that fails must not hold up revocations, and needs its denials to be in place.
    let mut added = Ok(());
    let (denials, grants) = plan.added.split_at(plan.added.partition_point(is_denial));
    for acls in denials.chunks(CHANGED_TOGETHER).chain(grants.chunks(CHANGED_TOGETHER)) {
        if added.is_ok() {
            added = first_error(round.local.create_acls(acls).await.map_err(sentence)?);
        }
    }
    let mut removed = plan.removed;
    removed.retain(|acl| added.is_ok() || !is_denial(acl));
    for acls in removed.chunks(CHANGED_TOGETHER) {
        let filters: Vec<_> = acls.iter().map(AclFilter::only).collect();
        first_error(round.local.delete_acls(&filters).await.map_err(sentence)?)?;
    }
    added?;
    round.note(plan.forgotten, false).await
}

async fn apply_quotas(round: Round<'_>, plan: QuotaPlan) -> Result<(), String> {
    require_no_failover(round)?;
    round.note(plan.noted, true).await?;
    for (entity, name, value) in plan.changes {
        round.local.alter_quotas(&entity, &[(name, value)], false).await.map_err(sentence)?;
    }
    round.note(plan.forgotten, false).await
}

fn by_key(quotas: Vec<(QuotaEntity, Quotas)>) -> BTreeMap<String, (QuotaEntity, String, f64)> {
    let mut all = BTreeMap::new();
    for (entity, values) in quotas {
        let parts: Vec<_> = entity.0.iter().map(|(subject, name)| (subject.name(), name)).collect();
        for (name, value) in values {
            let key = format!("{QUOTA}{}", serde_json::json!([parts, name]));
            all.insert(key, (entity.clone(), name, value));
        }
    }
    all
}

fn limited(lines: Vec<String>) -> Vec<String> {
    let more = lines.len().saturating_sub(MAX_DIFFERENCES);
    let more = (more > 0).then(|| format!("{more} more ACLs and quotas differ."));
    lines.into_iter().take(MAX_DIFFERENCES).map(sentence).chain(more).collect()
}

fn first_error<T>(results: Vec<Result<T, Refused>>) -> Result<(), String> {
    let first = results.into_iter().find_map(Result::err);
    first.map_or(Ok(()), |it| Err(sentence(it.of("the ACLs of this cluster"))))
}
