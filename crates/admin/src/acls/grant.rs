//! Builds ACLs from what users specify, and rejects those that would have no effect.

use milena_client::admin::{Acl, AclOperation, AclPatternType, AclPermission, AclResourceType};
use milena_cluster::authorization::StandardAuthorizer;
use milena_protocol::acl::WILDCARD;

/// Permissions of one principal on several resources.
#[derive(Clone, Debug, Default)]
pub struct Grant<'a> {
    /// The principal, such as `User:alice`.
    pub principal: &'a str,
    /// The type and the name of each resource.
    pub resources: Vec<(AclResourceType, &'a str)>,
    /// Operations on each of the resources.
    pub operations: &'a [AclOperation],
    /// Adds what a producer needs: WRITE, DESCRIBE and CREATE on the topics, WRITE and DESCRIBE on
    /// the transactional ids.
    pub producer: bool,
    /// Adds what a consumer needs: READ and DESCRIBE on the topics, READ on the groups.
    pub consumer: bool,
    /// Whether the names are prefixes.
    pub is_prefixed: bool,
    /// Whether the ACLs deny instead of allow.
    pub denies: bool,
    /// The client's IP address or network; `None` for all.
    pub host: Option<&'a str>,
}

impl Grant<'_> {
    /// Returns the ACLs, sorted. The presets give the same as `kafka-acls`.
    ///
    /// # Errors
    /// A message, if a resource is missing or does not support an operation.
    pub fn acls(&self) -> Result<Vec<Acl>, String> {
        use AclOperation::{Create, Describe, Read, Write};
        use AclResourceType::{Cluster, Group, Topic, TransactionalId};
        let has = |wanted| self.resources.iter().any(|(resource_type, _)| *resource_type == wanted);
        if (self.producer || self.consumer) && !has(Topic) {
            return Err("a producer or a consumer needs a topic".to_owned());
        }
        if self.consumer && !has(Group) {
            return Err("a consumer needs a group".to_owned());
        }
        if !self.operations.is_empty() && self.resources.is_empty() {
            return Err("an operation needs a resource".to_owned());
        }
        let mut acls = Vec::new();
        for &(resource_type, name) in &self.resources {
            check_operations(resource_type, self.operations)?;
            let (of_producer, of_consumer): (&[_], &[_]) = match resource_type {
                Topic => (&[Write, Describe, Create], &[Read, Describe]),
                TransactionalId => (&[Write, Describe], &[]),
                Group => (&[], &[Read]),
                _ => (&[], &[]),
            };
            let of_producer = of_producer.iter().filter(|_| self.producer);
            let of_consumer = of_consumer.iter().filter(|_| self.consumer);
            let is_prefixed = self.is_prefixed && resource_type != Cluster;
            acls.extend(of_producer.chain(of_consumer).chain(self.operations).map(|operation| {
                Acl {
                    pattern: if is_prefixed {
                        AclPatternType::Prefixed
                    } else {
                        AclPatternType::Literal
                    },
                    host: self.host.unwrap_or(WILDCARD).to_owned(),
                    permission: if self.denies {
                        AclPermission::Deny
                    } else {
                        AclPermission::Allow
                    },
                    ..Acl::allow(self.principal, *operation, resource_type, name)
                }
            }));
        }
        acls.sort();
        acls.dedup();
        Ok(acls)
    }
}

pub fn operations_of(resource_type: AclResourceType) -> impl Iterator<Item = AclOperation> {
    let bits = StandardAuthorizer::all_operations(resource_type);
    AclOperation::ALL.iter().copied().filter(move |operation| bits & 1 << operation.code() != 0)
}

pub fn check_operations(
    resource_type: AclResourceType,
    operations: &[AclOperation],
) -> Result<(), String> {
    let has = |operation: &AclOperation| {
        *operation == AclOperation::All || operations_of(resource_type).any(|it| it == *operation)
    };
    let Some(unknown) = operations.iter().find(|operation| !has(operation)) else { return Ok(()) };
    let known: Vec<&str> = operations_of(resource_type).map(AclOperation::name).collect();
    let known = known.join(", ");
    Err(format!("{unknown} is not an operation on a {resource_type}; use one of {known}, ALL"))
}
