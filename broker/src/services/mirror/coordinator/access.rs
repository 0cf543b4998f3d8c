//! Reads the ACLs and quotas of both clusters, and applies their plan or shows it.

use milena_client::admin::{Acl, AclFilter, AclPermission, Admin};
use milena_client::client::Topics;
use milena_client::{ClientError, Refused};
use milena_cluster::authorization::GROUP_PREFIX;
use milena_cluster::mirror::ledger;
pub use milena_cluster::mirror::sync::copied_from;
use milena_cluster::mirror::sync::{
    AccessPlan, AccessReading, AccessStep, Destination, GroupTopics, describe_settings,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::{COPIED_FROM, NodeLink, NodeMirrors, SourceCheck};
use milena_reports::status::query_over;
use milena_reports::teams::TeamsQuery;

use super::super::source::{self, sentence};
use super::acls::{planned, planned_quotas, requested, requested_entity};
use super::group_reading::read_selected;
use super::groups::{ListedGroup, read_groups};
use super::round::Round;
use super::share_settings;

const CHANGED_TOGETHER: usize = 1000;
const MAX_DIFFERENCES: usize = 200;
const REMEDY: &str = "; allow DESCRIBE on that cluster, and DESCRIBE_CONFIGS for quotas";

/// Makes the entries that the source owns equal to its own, and lists what still differs.
pub(super) async fn copy(
    round: Round<'_>,
    source: &Admin,
    differences: &mut Vec<String>,
) -> Result<(), String> {
    let Round { mirrors, view, local, .. } = round;
    let metadata = source::refresh(source.client(), &view.link, Topics::All).await?;
    let image = mirrors.metadata.image_owned();
    let mut here =
        Destination::new(&mirrors.cluster_id, mirrors.resolver(&image), &view.name, &view.link)?;
    here.assume_new_mirrors(metadata.topics.values().map(|it| &*it.name).collect())?;
    let (mut result, mut lines) = (Ok(()), Vec::new());
    for plan in plan(&here, [source, local]).await? {
        let applied = async {
            let plan = plan?;
            lines.extend(plan.differences);
            apply(round, plan.steps).await
        };
        result = result.and(applied.await);
    }
    *differences = limited(lines);
    result
}

/// Adds to a check what the first round will do to ACLs, quotas and share groups.
pub async fn preview_access(
    here: &Destination<'_>,
    [source, local]: [&Admin; 2],
    check: &mut SourceCheck,
) {
    match share_settings::preview(here, [source, local]).await {
        Ok(changes) => check.changes.extend(describe_settings("group", &changes)),
        Err(why) => {
            check.warnings.push(format!("The settings of share groups are unknown: {why}."))
        }
    }
    let (mut differences, mut left_out) = (Vec::new(), Vec::new());
    for plan in plan(here, [source, local]).await.unwrap_or_else(|why| vec![Err(why)]) {
        match plan {
            Ok(plan) => {
                check.changes.extend(plan.describe());
                differences.extend(plan.differences);
                left_out.extend(plan.left_out);
            }
            Err(why) => check.warnings.push(format!("ACLs or quotas cannot be copied: {why}.")),
        }
    }
    check.warnings.extend(limited([differences, left_out].concat()));
}

/// Makes the plans for ACLs and for quotas, as far as the link copies them. Each can fail alone.
async fn plan(
    here: &Destination<'_>,
    [source, local]: [&Admin; 2],
) -> Result<Vec<Result<AccessPlan, String>>, String> {
    let (settings, all, mut plans) = (&here.link.settings, AclFilter::default(), Vec::new());
    if !settings.copies_access() {
        return Ok(plans);
    }
    let link = |(name, it): (String, NodeLink)| {
        (name, (it.link, it.topics.into_values().map(|it| it.entry).collect(), it.hidden_topics))
    };
    let links = read_report(source, "").await?.links.into_iter().map(link).collect();
    let exported = read_report(source, &format!("{COPIED_FROM}{}", here.cluster_id)).await?;
    let theirs = source.describe_acls(&all).await.map_err(source_failure);
    let mut reading = AccessReading {
        acls: theirs.iter().flatten().map(planned).collect(),
        links,
        exported: exported.copied_access.into_iter().collect(),
    };
    if MirrorBug::DenialNotCopied.is_planted() {
        reading.acls.retain(|it| !it.is_denial());
    }
    if MirrorBug::AccessNotAdopted.is_planted() {
        reading.exported.clear();
    }
    if settings.copies_acls {
        let acls = async {
            check_denied_groups(&theirs?, [source, local]).await?;
            let ours = local.describe_acls(&all).await;
            let ours = ours.map_err(|error| sentence(format_args!("in this cluster, {error}")))?;
            // The copy of a group stands in for it while the source cannot list it.
            let their_groups = topics_of(read_groups(source, &|_| Ok(()), false).await.groups);
            let our_groups = topics_of(read_selected(local, here.config.image, &|_| Ok(())).await?);
            here.plan_acls(
                &reading,
                &ours.iter().map(planned).collect(),
                [&their_groups, &our_groups],
            )
        };
        plans.push(acls.await);
    }
    if settings.copies_quotas {
        let quotas = async {
            let theirs = planned_quotas(source.quotas().await.map_err(source_failure)?);
            let ours = planned_quotas(local.quotas().await.map_err(sentence)?);
            Ok(here.plan_quotas(&reading, [&theirs, &ours]))
        };
        plans.push(quotas.await);
    }
    Ok(plans)
}

fn topics_of(groups: impl IntoIterator<Item = (String, ListedGroup)>) -> GroupTopics {
    let topics = |(id, group): (String, ListedGroup)| {
        let names = group.offsets.keys().map(|at| &at.topic).chain(&group.unstable);
        (id, names.chain(group.share_topics.keys()).map(ToString::to_string).collect())
    };
    groups.into_iter().map(topics).collect()
}

fn source_failure(error: ClientError) -> String {
    let is_denied = error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    sentence(format_args!("at the source, {error}{}", if is_denied { REMEDY } else { "" }))
}

/// Reads a report of a Milena source. Without it, an opposite link could own the entries unseen.
async fn read_report(source: &Admin, name: &str) -> Result<NodeMirrors, String> {
    let connection = source.client().any().await.map_err(sentence)?;
    let report = source::read_report(&connection, name).await?;
    report.ok_or_else(|| sentence(format_args!("the source hides its links{REMEDY}")))
}

async fn apply(round: Round<'_>, steps: Vec<AccessStep>) -> Result<(), String> {
    // A round that has waited for a lost source continues when that returns, long after a failover.
    let image = round.mirrors.metadata.image_owned();
    let mut mirrors = round.view.topics.iter().filter(|(_, topic)| topic.entry.is_mirror());
    if !mirrors.all(|(id, _)| ledger::topic(&image, *id).is_some_and(|it| it.is_mirror())) {
        return Err("the link's topics have changed during the comparison".to_owned());
    }
    let mut result = Ok(());
    for step in steps {
        if result.is_ok() || step.runs_after_failure() {
            result = result.and(take(round, step).await);
        }
    }
    result
}

async fn take(round: Round<'_>, step: AccessStep) -> Result<(), String> {
    let adopts_nothing = round.view.link.is_reversal && MirrorBug::AccessNotAdopted.is_planted();
    match step {
        AccessStep::Note(_) if adopts_nothing => {}
        AccessStep::Note(keys) => round.note(keys, true).await?,
        AccessStep::Forget(keys) => round.note(keys, false).await?,
        AccessStep::Create(acls) => {
            for acls in acls.chunks(CHANGED_TOGETHER) {
                let acls = Vec::from_iter(acls.iter().map(requested));
                first_error(round.local.create_acls(&acls).await.map_err(sentence)?)?;
            }
        }
        AccessStep::Revoke(acls) | AccessStep::Delete(acls) => {
            for acls in acls.chunks(CHANGED_TOGETHER) {
                let filters = Vec::from_iter(acls.iter().map(|it| AclFilter::only(&requested(it))));
                first_error(round.local.delete_acls(&filters).await.map_err(sentence)?)?;
            }
        }
        AccessStep::SetQuota(quota, value) => {
            let (entity, changes) = (requested_entity(&quota), [(quota.name, value)]);
            round.local.alter_quotas(&entity, &changes, false).await.map_err(sentence)?;
        }
    }
    Ok(())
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

/// Groups of users are not copied. A DENY for one would not reach the members that it lacks here.
async fn check_denied_groups(acls: &[Acl], clusters: [&Admin; 2]) -> Result<(), String> {
    let denials = acls.iter().filter(|acl| acl.permission == AclPermission::Deny);
    let groups = Vec::from_iter(denials.filter_map(|acl| acl.principal.strip_prefix(GROUP_PREFIX)));
    if groups.is_empty() {
        return Ok(());
    }
    let mut defined = Vec::new();
    for cluster in clusters {
        let connection = cluster.client().any().await.map_err(sentence)?;
        let report = query_over(&connection, NodeId::NONE, &TeamsQuery).await.map_err(sentence)?;
        defined.push(report.unwrap_or_default());
    }
    for group in groups {
        let [theirs, ours] = [0, 1].map(|at| defined[at].user_groups.get(group));
        let is_covered = |theirs| ours.is_some_and(|ours| ours.is_superset(theirs));
        if !theirs.map_or(!defined[0].is_partial, is_covered) {
            return Err(format!(
                "no ACLs are copied, because the source denies something to Group:{group}, which \
                 may lack members here; add them with `milena user group add`"
            ));
        }
    }
    Ok(())
}
