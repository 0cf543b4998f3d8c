//! Copies ACLs and quotas. The ledger lists those that the link has created, and it changes and
//! removes no others.

use milena_base::collections::{OrdMap, OrdSet};
use milena_base::sort::StableSort;
use milena_client::admin::{
    Acl, AclFilter, AclOperation, AclPatternType, AclResourceType, Admin, QuotaEntity, Quotas,
};
use milena_client::{ClientError, Refused};
use milena_cluster::mirror::commands::LinkChange;
use milena_cluster::mirror::ledger::{self, FenceMethod};

use super::super::view::LinkView;
use super::fence::fence_acl;
use super::round::Round;

const ACL: &str = "acl ";
const QUOTA: &str = "quota ";
const CHANGED_TOGETHER: usize = 1000;

/// Makes the ACLs that the link has created equal to the source's.
pub(super) async fn copy_acls(round: Round<'_>, source: &Admin) -> Result<(), ClientError> {
    let all = AclFilter::default();
    let theirs = translate(round.view, source.describe_acls(&all).await?);
    let ours = round.local.describe_acls(&all).await?;
    let [theirs, ours] = [theirs, ours].map(|acls| -> OrdMap<String, Acl> {
        acls.into_iter().map(|acl| (acl_key(&acl), acl)).collect()
    });
    let removed: Vec<String> =
        copied_keys(round.view, ACL).filter(|key| !theirs.contains_key(key)).collect();
    for keys in removed.chunks(CHANGED_TOGETHER) {
        let filters: Vec<_> =
            keys.iter().filter_map(|key| ours.get(key)).map(AclFilter::only).collect();
        if !filters.is_empty() {
            first_error(round.local.delete_acls(&filters).await?)?;
        }
        note(round, Vec::new(), keys.to_vec()).await?;
    }
    let mut added: Vec<_> = theirs.into_iter().filter(|(key, _)| !ours.contains_key(key)).collect();
    // Denials first, so that no permission is wider in between.
    added.stable_sort_by_key(|(_, acl)| acl.permission.code());
    for added in added.chunks(CHANGED_TOGETHER) {
        let (keys, acls): (Vec<String>, Vec<Acl>) = added.iter().cloned().unzip();
        note(round, keys, Vec::new()).await?;
        first_error(round.local.create_acls(&acls).await?)?;
    }
    Ok(())
}

/// The source's ACLs that concern applications, with this cluster's topic names.
fn translate(view: &LinkView, acls: Vec<Acl>) -> Vec<Acl> {
    let topics: OrdMap<&str, _> =
        view.topics.values().map(|it| (it.entry.source.name.as_str(), it)).collect();
    let prefix = &view.link.settings.prefix;
    let translate = |acl: Acl| match acl.resource_type {
        AclResourceType::Topic if acl.pattern == AclPatternType::Prefixed => {
            Some(Acl { resource_name: format!("{prefix}{}", acl.resource_name), ..acl })
        }
        AclResourceType::Topic if acl.resource_name == "*" && !prefix.is_empty() => {
            Some(Acl { resource_name: prefix.clone(), pattern: AclPatternType::Prefixed, ..acl })
        }
        AclResourceType::Topic if acl.resource_name != "*" => {
            let topic = topics.get(acl.resource_name.as_str())?;
            let is_fenced = topic.entry.held_fence.is_some_and(|it| it.fence == FenceMethod::Acl);
            let is_fence = is_fenced && acl == fence_acl(&acl.resource_name);
            (!is_fence).then(|| Acl { resource_name: topic.image.name().to_string(), ..acl })
        }
        AclResourceType::Topic | AclResourceType::Group | AclResourceType::TransactionalId => {
            Some(acl)
        }
        // The source's administrators get no power over this cluster.
        AclResourceType::Cluster if acl.operation == AclOperation::IdempotentWrite => Some(acl),
        _ => None,
    };
    acls.into_iter().filter_map(translate).collect()
}

/// Makes the quotas that the link has created equal to the source's.
pub(super) async fn copy_quotas(round: Round<'_>, source: &Admin) -> Result<(), ClientError> {
    let (theirs, ours) = (by_key(source.quotas().await?), by_key(round.local.quotas().await?));
    let copied: OrdSet<String> = copied_keys(round.view, QUOTA).collect();
    let added: Vec<String> =
        theirs.keys().filter(|key| !ours.contains_key(*key)).cloned().collect();
    note(round, added, Vec::new()).await?;
    for (key, (entity, name, value)) in &theirs {
        let is_due = ours
            .get(key)
            .is_none_or(|own| copied.contains(key) && own.2.to_bits() != value.to_bits());
        if is_due {
            round.local.alter_quotas(entity, &[(name.clone(), Some(*value))], false).await?;
        }
    }
    let removed: Vec<String> = copied.into_iter().filter(|key| !theirs.contains_key(key)).collect();
    for key in &removed {
        if let Some((entity, name, _)) = ours.get(key) {
            round.local.alter_quotas(entity, &[(name.clone(), None)], false).await?;
        }
    }
    note(round, Vec::new(), removed).await
}

fn by_key(quotas: Vec<(QuotaEntity, Quotas)>) -> OrdMap<String, (QuotaEntity, String, f64)> {
    let mut all = OrdMap::new();
    for (entity, values) in quotas {
        let parts: Vec<_> = entity.0.iter().map(|(subject, name)| (subject.name(), name)).collect();
        for (name, value) in values {
            let key = format!("{QUOTA}{}", serde_json::json!([parts, name]));
            all.insert(key, (entity.clone(), name, value));
        }
    }
    all
}

fn acl_key(acl: &Acl) -> String {
    let codes =
        [acl.resource_type.code(), acl.pattern.code(), acl.operation.code(), acl.permission.code()];
    format!("{ACL}{}", serde_json::json!([codes, acl.resource_name, acl.principal, acl.host]))
}

fn copied_keys(view: &LinkView, kind: &'static str) -> impl Iterator<Item = String> + use<> {
    ledger::copied_entries(&view.image, &view.name)
        .into_iter()
        .filter(move |key| key.starts_with(kind))
}

async fn note(
    round: Round<'_>,
    added: Vec<String>,
    removed: Vec<String>,
) -> Result<(), ClientError> {
    if added.is_empty() && removed.is_empty() {
        return Ok(());
    }
    round.submit(LinkChange::NoteCopied { added, removed }).await
}

fn first_error<T>(results: Vec<Result<T, Refused>>) -> Result<(), ClientError> {
    results
        .into_iter()
        .try_for_each(|result| result.map(drop))
        .map_err(|it| it.of("the ACLs of this cluster"))
}
