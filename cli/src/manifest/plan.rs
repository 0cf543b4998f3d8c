//! Compares a manifest with a cluster, and lists the changes that make them equal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

use milena_admin::key_moves::harm_of_growth;
use milena_admin::queues::{self, CREATE_PERMISSIONS, NewQueue};
use milena_admin::record_loss::{can_delete_records, deleting_resets};
use milena_admin::teams::Namespace;
use milena_client::ClientError;
use milena_client::admin::{
    Acl, AclFilter, AclOperation, Admin, ConfigChange, ConfigEntry, ConfigSource, NewTopic,
    QuotaEntity, Quotas, Resource,
};
use milena_cluster::configs::{TopicTiering, topic_keys};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_reports::teams::TeamsReport;

use super::change::Change;
use super::change_line::ValueChange;
use super::file::{DeclaredTopic, Manifest};
use super::problem::Problem;
use super::prune::Prune;
use super::scope::Scope;
use super::state::{self, READ_ACLS, READ_QUOTAS, READ_SETTINGS, TopicState, needs};
use super::subjects::plan::SchemaPlan;
use super::teams;
use crate::outage::await_controller;
use crate::output::{CliResult, counted};
use crate::permitted::permitted_topics;
use crate::schema::registry::Registry;

/// The most ACLs in one request, well below the controller's limit of records per operation.
const MAX_ACLS: usize = 1_000;

/// The differences between a manifest and a cluster.
#[derive(Default)]
pub struct Plan {
    /// The changes in the order in which to make them, each with its line in the manifest.
    pub changes: Vec<(Option<usize>, Change)>,
    /// The differences that cannot be removed.
    pub problems: Vec<Problem>,
    /// The new settings that can delete records of existing topics.
    pub record_losses: Vec<Problem>,
    /// The harm that the file only implies, which needs consent also without a terminal.
    pub implied_losses: Vec<Problem>,
    /// What could not be checked.
    pub warnings: Vec<Problem>,
}

impl Plan {
    /// Reads only the kinds that the manifest mentions, so that it needs no other permissions. ACLs
    /// come last, because they can take away the caller's permission for the other changes.
    pub async fn new(
        admin: &Admin,
        manifest: &Manifest,
        (existing, scope): (&TeamsReport, &Scope),
        prune: &[Prune],
    ) -> CliResult<Self> {
        let is_reached = |it: &Prune| {
            !scope.is_confined || [Prune::Topics, Prune::Configs, Prune::Acls].contains(it)
        };
        let prune = &Vec::from_iter(prune.iter().copied().filter(is_reached));
        let changes = teams::compare(manifest, existing, prune).into_iter().map(|it| (None, it));
        let mut plan = Self { changes: changes.collect(), ..Self::default() };
        if let Some(topics) = &manifest.topics {
            plan.compare_topics(admin, topics, &scope.of_kind(manifest, |it| it.has_topics), prune)
                .await?;
            plan.find_implied_losses(admin).await;
        }
        plan.compare_queues(admin, manifest).await;
        for (group, (line, wanted)) in &manifest.groups {
            let current = admin.describe_group_configs(group).await;
            let current =
                state::overrides(&current.map_err(needs("DESCRIBE_CONFIGS on the group"))?);
            let mut settings = differences(&current, wanted, prune.contains(&Prune::Configs));
            settings.retain(|setting| !is_only_respelled(setting));
            if !settings.is_empty() {
                let change = Change::ConfigureGroup { group: group.clone(), settings };
                plan.changes.push((Some(*line), change));
            }
        }
        if let Some(quotas) = &manifest.quotas {
            let existing = admin.quotas().await.map_err(needs(READ_QUOTAS))?.into_iter().collect();
            plan.compare_quotas(quotas, &existing, prune.contains(&Prune::Quotas));
        }
        if let Some(acls) = &manifest.acls {
            let existing = admin.describe_acls(&AclFilter::default()).await;
            let existing = existing.map_err(needs(READ_ACLS))?.into_iter().collect();
            plan.compare_acls(
                acls,
                &existing,
                &scope.of_kind(manifest, |it| it.has_acls),
                prune.contains(&Prune::Acls),
            );
        }
        Ok(plan)
    }

    /// Adds the changes of a schema registry, before those of ACLs.
    pub fn add_schemas(&mut self, registry: Registry, plan: SchemaPlan) {
        let registry = Rc::new(registry);
        let is_acl = |change: &Change| matches!(change, Change::AddAcls(_) | Change::RemoveAcls(_));
        let first_acl = self.changes.partition_point(|(_, change)| !is_acl(change));
        let acls = self.changes.split_off(first_acl);
        for (line, change) in plan.changes {
            self.changes.push((Some(line), Change::Schemas(Rc::clone(&registry), change)));
        }
        self.changes.extend(acls);
        self.problems.extend(plan.problems);
        self.warnings.extend(plan.warnings);
    }

    /// Follows the topics, and keeps those of queues from being pruned.
    async fn compare_queues(&mut self, admin: &Admin, manifest: &Manifest) {
        let mut groups: BTreeSet<String> = manifest.groups.keys().cloned().collect();
        for (line, queue) in &manifest.queues {
            let preview = NewQueue { validate_only: true, ..queue.clone() };
            let setup = match await_controller(admin, queues::create(admin, &preview)).await {
                Ok(setup) => setup,
                Err(error) => {
                    let message = error.with_permission(CREATE_PERMISSIONS).to_string();
                    self.problems.push(Problem::at(*line, message));
                    continue;
                }
            };
            let own = [&setup.topic, &setup.dead_letter_topic];
            let has_topic =
                manifest.topics.iter().any(|all| own.iter().any(|it| all.contains_key(*it)));
            // Two entries would undo each other's settings.
            if has_topic || !groups.insert(setup.group.clone()) {
                let message =
                    format!("a topic or the group of queue {} is declared twice", queue.name);
                self.problems.push(Problem::at(*line, message));
            }
            self.changes.retain(
                |(_, it)| !matches!(it, Change::DeleteTopic(name, _) if own.contains(&name)),
            );
            if !setup.changes.is_empty() {
                let change = Change::Queue(Box::new(queue.clone()), setup.changes);
                self.changes.push((Some(*line), change));
            }
        }
    }

    async fn compare_topics(
        &mut self,
        admin: &Admin,
        declared: &BTreeMap<String, DeclaredTopic>,
        scope: &Scope,
        prune: &[Prune],
    ) -> Result<(), ClientError> {
        let listed = state::topics(admin).await?;
        let existing: BTreeMap<&str, &TopicState> =
            listed.iter().map(|state| (&*state.topic.name, state)).collect();
        let prunes_configs = prune.contains(&Prune::Configs);
        let (first_change, mut compared) = (self.changes.len(), Vec::new());
        for (name, wanted) in declared {
            let line = Some(wanted.line);
            let Some(topic) = existing.get(name.as_str()) else {
                let topic = NewTopic {
                    partitions: wanted.partitions.unwrap_or(-1),
                    replication_factor: wanted.replication_factor.unwrap_or(-1),
                    configs: wanted.config.clone().into_iter().collect(),
                    ..NewTopic::new(name)
                };
                self.changes.push((line, Change::CreateTopic(topic)));
                continue;
            };
            self.compare_counts(name, wanted, topic);
            if !wanted.config.is_empty() || prunes_configs {
                compared.push(name.as_str());
            }
        }
        let compare = |index: usize, current: Result<Vec<_>, _>| {
            let (name, wanted) = (compared[index], &declared[compared[index]]);
            match current {
                Ok(current) => self.compare_settings(name, wanted, &current, scope, prunes_configs),
                Err(error) => {
                    let message = needs(READ_SETTINGS)(error).to_string();
                    self.problems.push(Problem::at(wanted.line, message));
                }
            }
        };
        state::visit_settings(admin, &compared, compare).await?;
        self.changes[first_change..].sort_by(|(_, a), (_, b)| a.topic().cmp(&b.topic()));
        if prune.contains(&Prune::Topics) {
            // By convention, topics with an underscore belong to tools, as `_schemas` does.
            let omitted = existing.into_iter().filter(|(name, state)| {
                !state.topic.is_internal && !name.starts_with('_') && !declared.contains_key(*name)
            });
            let ids = omitted.map(|(name, state)| (name, state.topic.id)).collect();
            self.prune_topics(admin, ids, scope).await?;
        }
        Ok(())
    }

    /// Says which namespaces an unconfined manifest does not prune.
    fn note_unnamed<'a>(&mut self, what: &str, keepers: impl Iterator<Item = &'a Namespace>) {
        let names = Vec::from_iter(BTreeSet::from_iter(keepers.map(|it| it.name.as_str())));
        if let Some(first) = names.first() {
            let count = counted(names.len(), "namespace");
            let message =
                format!("{what} in {count} are not pruned; name one, as in --namespace {first}");
            self.warnings.push(Problem { line: None, message });
        }
    }

    async fn prune_topics(
        &mut self,
        admin: &Admin,
        ids: BTreeMap<&str, Uuid>,
        scope: &Scope,
    ) -> Result<(), ClientError> {
        let (reached, others): (Vec<_>, Vec<_>) =
            ids.keys().copied().partition(|it| scope.reaches(it));
        if !scope.is_confined {
            self.note_unnamed("the topics", others.iter().filter_map(|it| scope.namespace_of(it)));
            if others.iter().any(|it| scope.namespace_of(it).is_none()) {
                let message =
                    "pruning topics outside your namespaces needs DESCRIBE on the cluster";
                self.warnings.push(Problem { line: None, message: message.to_owned() });
            }
        }
        let omitted = permitted_topics(admin, &reached, AclOperation::Delete).await?;
        if omitted.len() < reached.len() {
            let count = counted(reached.len() - omitted.len(), "topic");
            let message = format!("pruning skips {count} that you may not delete");
            self.warnings.push(Problem { line: None, message });
        }
        if omitted.is_empty() {
            return Ok(());
        }
        let kept = match state::topics_of_brokers(admin).await {
            Err(error) if scope.is_confined && is_denial(&error) => BTreeSet::new(),
            Err(error) if is_denial(&error) => {
                let message = "recognizing the audit topic needs DESCRIBE_CONFIGS on the cluster";
                self.warnings.push(Problem { line: None, message: message.to_owned() });
                BTreeSet::new()
            }
            kept => kept?,
        };
        let deleted = omitted.into_iter().filter(|name| !kept.contains(*name));
        let deletions = deleted.map(|name| (None, Change::DeleteTopic(name.to_owned(), ids[name])));
        self.changes.extend(deletions);
        Ok(())
    }

    fn compare_settings(
        &mut self,
        topic: &str,
        wanted: &DeclaredTopic,
        current: &[ConfigEntry],
        scope: &Scope,
        prunes: bool,
    ) {
        let is_listed = |key: &str| wanted.config.contains_key(key);
        let mut overrides = state::overrides(current);
        overrides.retain(|key, value| {
            let is_ruled = || {
                scope.namespace_of(topic).is_some_and(|it| it.rules.outlasts_omission(key, value))
            };
            is_listed(key)
                || !(TopicTiering::outlasts_omission(key, value, is_listed) || is_ruled())
        });
        let mut settings = differences(&overrides, &wanted.config, prunes);
        settings.retain(|setting| !is_only_respelled(setting));
        for ValueChange { name, new, .. } in &settings {
            if let Some(new) = new
                && can_delete_records(current, name, Some(new))
            {
                let loss = format!("records of topic {topic}, through {name} = {new}");
                self.record_losses.push(Problem::at(wanted.line, loss));
            }
        }
        if !settings.is_empty() {
            let change = Change::Configure { topic: topic.to_owned(), settings };
            self.changes.push((Some(wanted.line), change));
        }
    }

    async fn find_implied_losses(&mut self, admin: &Admin) {
        for (line, change) in &self.changes {
            let losses = match change {
                Change::AddPartitions { topic, to, .. } => {
                    Vec::from_iter(harm_of_growth(admin, topic, *to).await)
                }
                Change::Configure { topic, settings } => {
                    harm_of_pruning(admin, topic, settings).await
                }
                _ => continue,
            };
            let problems = losses.into_iter().map(|message| Problem { line: *line, message });
            self.implied_losses.extend(problems);
        }
    }

    fn compare_counts(&mut self, name: &str, wanted: &DeclaredTopic, state: &TopicState) {
        let from = state.topic.partitions.len();
        if let Some(to) = wanted.partitions {
            let count = usize::try_from(to).unwrap_or(0);
            if count > from {
                let change = Change::AddPartitions { topic: name.to_owned(), from, to };
                self.changes.push((Some(wanted.line), change));
            } else if count < from {
                let message =
                    format!("topic {name} has {from} partitions, which cannot be reduced to {to}");
                self.problems.push(Problem::at(wanted.line, message));
            }
        }
        let replicas = state.replication_factor.end();
        if let Some(factor) = wanted.replication_factor
            && !usize::try_from(factor).is_ok_and(|it| state.replication_factor.contains(&it))
        {
            let message = format!(
                "topic {name} has replication factor {replicas}; changing it reassigns partitions, \
                 so run `milena topic alter {name} --replicas {factor}` first"
            );
            self.problems.push(Problem::at(wanted.line, message));
        }
    }

    fn compare_quotas(
        &mut self,
        declared: &BTreeMap<QuotaEntity, (usize, Quotas)>,
        existing: &BTreeMap<QuotaEntity, Quotas>,
        prunes: bool,
    ) {
        let none = Quotas::new();
        for entity in declared.keys().chain(existing.keys()).collect::<BTreeSet<_>>() {
            let entry = declared.get(entity);
            let wanted = entry.map_or(&none, |(_, limits)| limits);
            let limits = differences(existing.get(entity).unwrap_or(&none), wanted, prunes);
            if !limits.is_empty() {
                let change = Change::Quota { entity: entity.clone(), limits };
                self.changes.push((entry.map(|(line, _)| *line), change));
            }
        }
    }

    fn compare_acls(
        &mut self,
        declared: &BTreeMap<Acl, usize>,
        existing: &BTreeSet<Acl>,
        scope: &Scope,
        prunes: bool,
    ) {
        // Removing an ACL also removes those with another spelling of its host.
        let present: BTreeSet<Acl> = existing.iter().map(with_canonical_host).collect();
        let wanted: BTreeSet<Acl> = declared.keys().map(with_canonical_host).collect();
        let is_missing =
            |acl: &&Acl| !present.contains(&with_canonical_host(acl)) && !scope.is_owners(acl);
        let added: Vec<Acl> = declared.keys().filter(is_missing).cloned().collect();
        for acls in added.chunks(MAX_ACLS) {
            self.changes.push((None, Change::AddAcls(acls.to_vec())));
        }
        let is_pruned = |acl: &&Acl| prunes && !wanted.contains(&with_canonical_host(acl));
        let (removed, others): (Vec<Acl>, Vec<Acl>) =
            existing.iter().filter(is_pruned).cloned().partition(|acl| scope.reaches_acl(acl));
        if !scope.is_confined {
            self.note_unnamed("the ACLs", others.iter().filter_map(|it| scope.keeper_of_acl(it)));
        }
        for acls in removed.chunks(MAX_ACLS) {
            self.changes.push((None, Change::RemoveAcls(acls.to_vec())));
        }
    }
}

fn is_denial(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
}

async fn harm_of_pruning(
    admin: &Admin,
    topic: &str,
    settings: &[ValueChange<String>],
) -> Vec<String> {
    let pruned = || settings.iter().filter(|setting| setting.new.is_none());
    let resets: Vec<_> = pruned().map(|it| ConfigChange::Delete(it.name.clone())).collect();
    let resource = Resource::Topic(topic.to_owned());
    let resets = deleting_resets(admin, (&resource, ConfigSource::Topic), &resets).await;
    let is_unprotected = pruned().any(|it| {
        it.name == topic_keys::MILENA_DELETION_PROTECTION.name()
            && it.old.as_deref() == Some("true")
    });
    let losses = resets.iter().map(|it| format!("{it} can delete records of topic {topic}"));
    let exposure = format!("topic {topic} would lose its protection from deletion");
    losses.chain(is_unprotected.then_some(exposure)).collect()
}

fn with_canonical_host(acl: &Acl) -> Acl {
    let (address, bits) = acl.host.split_at(acl.host.find('/').unwrap_or(acl.host.len()));
    let host = match address.parse::<IpAddr>() {
        Ok(address) if bits.is_empty() => address.to_canonical().to_string(),
        Ok(address) => format!("{address}{bits}"),
        Err(_) => acl.host.clone(),
    };
    Acl { host, ..acl.clone() }
}

fn differences<T: Clone + PartialEq>(
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
    prunes: bool,
) -> Vec<ValueChange<T>> {
    let names: BTreeSet<&String> = new.keys().chain(old.keys().filter(|_| prunes)).collect();
    let changes = names.into_iter().map(|name| ValueChange {
        name: name.clone(),
        old: old.get(name).cloned(),
        new: new.get(name).cloned(),
    });
    changes.filter(|change| change.old != change.new).collect()
}

/// Brokers report values in their own spelling, such as `1.0` for `1` and `a,b` for `a, b`.
fn is_only_respelled(setting: &ValueChange<String>) -> bool {
    let (Some(old), Some(new)) = (&setting.old, &setting.new) else { return false };
    let is_same_ratio = old.contains('.')
        && old.parse::<f64>().is_ok_and(|old| new.parse::<f64>().ok() == Some(old));
    let is_same_integer = old.parse::<i64>().is_ok_and(|old| new.trim().parse() == Ok(old));
    let is_same_flag = matches!(old.as_str(), "true" | "false") && old.eq_ignore_ascii_case(new);
    is_same_ratio
        || is_same_integer
        || is_same_flag
        || old.split(',').map(str::trim).eq(new.split(',').map(str::trim))
}
