//! One change that brings a cluster closer to its manifest.

use std::collections::BTreeMap;
use std::rc::Rc;

use milena_admin::acls;
use milena_admin::queues::{self, CREATE_PERMISSIONS, NewQueue, QueueChange};
use milena_admin::teams::{self, TeamChange};
use milena_client::ClientError;
use milena_client::admin::{
    Acl, AclFilter, Admin, ConfigChange, ConfigResource, NewTopic, QuotaEntity, Resource,
};
use milena_cluster::configs::topic_keys;
use milena_protocol::ids::Uuid;
use serde_json::json;

use super::change_line::{Action, ChangeLine, ValueChange};
use super::subjects::change::{Registration, SchemaChange};
use crate::acl::acl_json;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted};
use crate::schema::config::format_setting;
use crate::schema::registry::{Registry, kind, scope_name};
use crate::setting::warn_of_effects;

/// A change that takes one request, or a few for a queue or the import of a schema.
pub enum Change {
    Teams(Vec<(TeamChange, ChangeLine)>),
    CreateTopic(NewTopic),
    Configure {
        topic: String,
        settings: Vec<ValueChange<String>>,
    },
    ConfigureGroup {
        group: String,
        settings: Vec<ValueChange<String>>,
    },
    AddPartitions {
        topic: String,
        from: usize,
        to: i32,
    },
    DeleteTopic(String, Uuid),
    Queue(Box<NewQueue>, Vec<QueueChange>),
    Quota {
        entity: QuotaEntity,
        limits: Vec<ValueChange<f64>>,
    },
    Schemas(Rc<Registry>, SchemaChange),
    /// Many at once, because the first ACL on a resource can lock the caller out.
    AddAcls(Vec<Acl>),
    RemoveAcls(Vec<Acl>),
}

impl Change {
    /// Describes the change, with one line for each topic, setting, limit or ACL.
    pub fn describe(&self) -> Vec<ChangeLine> {
        match self {
            Self::CreateTopic(topic) => {
                let [partitions, factor] = [topic.partitions, topic.replication_factor.into()]
                    .map(|count| usize::try_from(count).ok());
                let counts = [(partitions, "partition"), (factor, "replica")].into_iter();
                let counts = counts.filter_map(|(count, noun)| Some(counted(count?, noun)));
                let settings = topic.configs.iter().map(|(key, value)| format!("{key} = {value}"));
                let details = counts.chain(settings).collect::<Vec<_>>().join(", ");
                let colon = if details.is_empty() { "" } else { ": " };
                let new = json!({ "partitions": partitions, "replication_factor": factor,
                    "config": BTreeMap::from_iter(topic.configs.clone()) });
                let description = format!("topic {}{colon}{details}", topic.name);
                vec![ChangeLine::new("topic", &topic.name, (None, Some(new)), description)]
            }
            Self::Configure { topic, settings } => {
                let owner = format!("setting of {topic}");
                settings.iter().map(|it| it.describe("topic", topic, &owner)).collect()
            }
            Self::ConfigureGroup { group, settings } => {
                let owner = format!("setting of group {group}");
                settings.iter().map(|it| it.describe("group", group, &owner)).collect()
            }
            Self::AddPartitions { topic, from, to } => {
                let description = format!("topic {topic}: {to} partitions (was {from})");
                let counts = (Some(json!(from)), Some(json!(to)));
                vec![ChangeLine::new("topic", topic, counts, description).of_setting("partitions")]
            }
            Self::DeleteTopic(topic, _) => {
                let description = format!("topic {topic} with all its records");
                vec![ChangeLine::new("topic", topic, (None, None), description)]
            }
            Self::Quota { entity, limits } => {
                let (name, owner) = (entity.to_string(), format!("quota of {entity}"));
                limits.iter().map(|it| it.describe("quota", &name, &owner)).collect()
            }
            Self::Queue(queue, changes) => {
                let line = |it: &QueueChange| ChangeLine {
                    action: if it.action == "add" { Action::Add } else { Action::Update },
                    ..ChangeLine::new("queue", &queue.name, (None, None), it.description.clone())
                };
                changes.iter().map(line).collect()
            }
            Self::Schemas(_, change) => describe_schema_change(change),
            Self::Teams(changes) => changes.iter().map(|(_, line)| line.clone()).collect(),
            Self::AddAcls(acls) | Self::RemoveAcls(acls) => {
                let line = |acl: &Acl| {
                    let value = Some(acl_json(acl));
                    let values = if matches!(self, Self::AddAcls(_)) {
                        (None, value)
                    } else {
                        (value, None)
                    };
                    ChangeLine::new("acl", &acl.resource_name, values, format!("ACL {acl}"))
                };
                acls.iter().map(line).collect()
            }
        }
    }

    /// Returns the permission that the change needs.
    pub fn permission(&self) -> &'static str {
        match self {
            Self::CreateTopic(_) => "CREATE on the topic",
            Self::Configure { .. } => "ALTER_CONFIGS on the topic",
            Self::ConfigureGroup { .. } => "ALTER_CONFIGS on the group",
            Self::AddPartitions { .. } => "ALTER on the topic",
            Self::DeleteTopic(..) => "DELETE on the topic",
            Self::Queue(..) => CREATE_PERMISSIONS,
            Self::Quota { .. } => "ALTER_CONFIGS on the cluster",
            Self::Schemas(..) => "a permission of the schema registry",
            Self::AddAcls(_) | Self::RemoveAcls(_) | Self::Teams(_) => "ALTER on the cluster",
        }
    }

    /// The topic that it creates or changes.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::CreateTopic(NewTopic { name: topic, .. })
            | Self::Configure { topic, .. }
            | Self::AddPartitions { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// The settings that it changes, if it is of such a kind.
    pub fn config_changes(&self) -> Option<(ConfigResource, Vec<ConfigChange>)> {
        let (resource, settings) = match self {
            Self::Configure { topic, settings } => {
                (ConfigResource::from(&Resource::Topic(topic.clone())), settings)
            }
            Self::ConfigureGroup { group, settings } => (ConfigResource::group(group), settings),
            _ => return None,
        };
        let change = |setting: &ValueChange<String>| match &setting.new {
            Some(value) => ConfigChange::Set(setting.name.clone(), value.clone()),
            None => ConfigChange::Delete(setting.name.clone()),
        };
        Some((resource, settings.iter().map(change).collect()))
    }

    /// Makes a change that shares no request with others, or only has the controller validate it.
    /// The protocol has no validation for the deletion of a topic.
    pub async fn make(&self, admin: &Admin, validate_only: bool) -> CliResult {
        match self {
            // The plan has validated it.
            Self::Schemas(..) | Self::Queue(..) if validate_only => Ok(()),
            Self::Queue(queue, _) => {
                await_controller(admin, queues::create(admin, queue)).await.map(drop)
            }
            Self::Teams(changes) => {
                let changes = changes.iter().map(|(change, _)| change.clone()).collect();
                await_controller(admin, teams::change(admin, changes, validate_only)).await
            }
            Self::Schemas(registry, change) => change.make(registry).await,
            Self::DeleteTopic(topic, _) if validate_only => check_unprotected(admin, topic).await,
            _ => await_controller(admin, self.send(admin, validate_only)).await,
        }
    }

    pub async fn warn_of_effects(&self, admin: &Admin) {
        match self {
            Self::CreateTopic(topic) => warn_of_effects(admin, &topic.name, &topic.configs).await,
            Self::Configure { topic, settings } => {
                let set = settings.iter().filter_map(|it| Some((it.name.clone(), it.new.clone()?)));
                warn_of_effects(admin, topic, &Vec::from_iter(set)).await;
            }
            _ => {}
        }
    }

    async fn send(&self, admin: &Admin, validate_only: bool) -> Result<(), ClientError> {
        match self {
            Self::Schemas(..) | Self::Queue(..) | Self::Teams(_) => {
                unreachable!("`make` sends these")
            }
            Self::CreateTopic(_)
            | Self::Configure { .. }
            | Self::ConfigureGroup { .. }
            | Self::DeleteTopic(..) => unreachable!("these are sent in batches"),
            Self::AddPartitions { topic, to, .. } => {
                admin.grow_topic(topic, *to, validate_only).await?;
            }
            Self::Quota { entity, limits } => {
                let changes: Vec<_> = limits.iter().map(|it| (it.name.clone(), it.new)).collect();
                admin.alter_quotas(entity, &changes, validate_only).await?;
            }
            Self::AddAcls(acls) | Self::RemoveAcls(acls) if validate_only => {
                acls::validate(admin, acls, matches!(self, Self::RemoveAcls(_))).await?;
            }
            Self::AddAcls(acls) => {
                for (acl, result) in acls.iter().zip(admin.create_acls(acls).await?) {
                    result.map_err(|refused| refused.of(format!("ACL {acl}")))?;
                }
            }
            Self::RemoveAcls(acls) => {
                let filters: Vec<_> = acls.iter().map(AclFilter::only).collect();
                for (acl, result) in acls.iter().zip(admin.delete_acls(&filters).await?) {
                    result.map_err(|refused| refused.of(format!("ACL {acl}")))?;
                }
            }
        }
        Ok(())
    }
}

/// Fails as the deletion of a protected topic would. A caller who may not read the settings learns
/// of the protection only from the deletion.
async fn check_unprotected(admin: &Admin, topic: &str) -> CliResult {
    let key = topic_keys::MILENA_DELETION_PROTECTION.name();
    let settings = admin.describe_configs(&Resource::Topic(topic.to_owned()), false).await;
    let mut values = settings.iter().flatten().filter(|it| it.name == key);
    if values.any(|it| it.value.as_deref().is_some_and(|it| it.eq_ignore_ascii_case("true"))) {
        return Err(CliError::Cannot(format!(
            "topic {topic} is protected from deletion; add it to the file, or unset {key}"
        )));
    }
    Ok(())
}

fn describe_schema_change(change: &SchemaChange) -> Vec<ChangeLine> {
    match change {
        SchemaChange::Configure { scope, old, new } => {
            let changes = new.iter().map(|(name, value)| ValueChange {
                name: name.clone(),
                old: old.get(name).map(format_setting),
                new: Some(format_setting(value)),
            });
            changes.map(|change| change.describe("subject", scope, &scope_name(scope))).collect()
        }
        SchemaChange::SetMode { scope, old, new } => {
            let (old, new) = (old.map(|old| old.name()), Some(new.name()));
            let change = ValueChange { name: "mode".to_owned(), old, new };
            vec![change.describe("subject", scope, &scope_name(scope))]
        }
        SchemaChange::Register(registration) => {
            let Registration { subject, schema, number, id, is_deleted, .. } = &**registration;
            let id = id.map(|id| format!(", id {id}")).unwrap_or_default();
            let (kind, state) = (kind(schema).name(), if *is_deleted { ", deleted" } else { "" });
            let description = format!("subject {subject}: version {number}, {kind}{id}{state}");
            let line =
                ChangeLine::new("subject", subject, (None, Some(json!(number))), description);
            vec![line.of_setting("version")]
        }
        SchemaChange::Delete { subject, number } => {
            let description = format!("subject {subject}: version {number}");
            let line =
                ChangeLine::new("subject", subject, (Some(json!(number)), None), description);
            vec![line.of_setting("version")]
        }
    }
}
