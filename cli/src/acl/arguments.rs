//! Arguments and output formats shared by the ACL commands.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use milena_admin::acls::{Grant, parse_host, parse_principal};
use milena_client::admin::{Acl, AclOperation, AclPatternType, AclPermission, AclResourceType};
use milena_protocol::acl::{CLUSTER_NAME, WILDCARD};
use serde_json::{Value, json};

use crate::output::{CliError, CliResult, write_json};
use crate::table::Table;

/// The resources that the ACLs apply to.
#[derive(Args, Clone, Debug, Default)]
pub struct Resources {
    /// A topic name; `*` for all topics.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group id; `*` for all groups.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id; `*` for all transactional ids.
    #[arg(long, value_name = "ID")]
    txn: Vec<String>,
    /// The cluster resource.
    #[arg(long)]
    cluster: bool,
    /// A user resource, which controls access to that user's delegation tokens; `*` for all users.
    #[arg(long, value_name = "USER", value_parser = parse_user_resource)]
    user: Vec<String>,
    /// A delegation token id.
    #[arg(long, value_name = "ID")]
    token: Vec<String>,
}

impl Resources {
    /// Returns the type and name of each resource.
    pub fn named(&self) -> Vec<(AclResourceType, &str)> {
        let cluster = self.cluster.then(|| CLUSTER_NAME.to_owned());
        let kinds = [
            (AclResourceType::Topic, &self.topic),
            (AclResourceType::Group, &self.group),
            (AclResourceType::TransactionalId, &self.txn),
            (AclResourceType::User, &self.user),
            (AclResourceType::DelegationToken, &self.token),
        ];
        let named = kinds.into_iter().flat_map(|(resource_type, names)| {
            names.iter().map(move |name| (resource_type, name.as_str()))
        });
        named.chain(cluster.map(|_| (AclResourceType::Cluster, CLUSTER_NAME))).collect()
    }
}

/// Unlike that of a principal, the wildcard of a resource has no `User:`.
fn parse_user_resource(text: &str) -> Result<String, String> {
    if text == WILDCARD { Ok(text.to_owned()) } else { parse_principal(text) }
}

/// The fields of an ACL other than its principal.
#[derive(Args, Clone, Debug)]
pub struct Rights {
    /// Operations, such as `read`; `all` for every operation.
    #[arg(value_name = "OPERATION", value_parser = operation)]
    pub operations: Vec<AclOperation>,
    /// The permissions a producer needs: WRITE, DESCRIBE and CREATE on the topics, WRITE and
    /// DESCRIBE on the transactional ids.
    #[arg(long)]
    pub producer: bool,
    /// The permissions a consumer needs: READ and DESCRIBE on the topics, READ on the groups.
    #[arg(long)]
    pub consumer: bool,
    #[command(flatten)]
    pub resources: Resources,
    /// Treats the resource names as prefixes.
    #[arg(long)]
    pub prefixed: bool,
    /// Uses DENY instead of ALLOW. A DENY ACL takes precedence over ALLOW ACLs.
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    pub deny: bool,
    /// The client's IP address. By default ACLs apply to all addresses.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    pub host: Option<String>,
}

impl Rights {
    pub fn pattern(&self) -> AclPatternType {
        if self.prefixed { AclPatternType::Prefixed } else { AclPatternType::Literal }
    }

    pub fn permission(&self) -> AclPermission {
        if self.deny { AclPermission::Deny } else { AclPermission::Allow }
    }

    /// Builds the ACLs that these arguments describe for `principal`.
    ///
    /// # Errors
    /// When a resource is missing or does not support an operation.
    pub fn entries(&self, principal: &str) -> CliResult<Vec<Acl>> {
        let grant = Grant {
            principal,
            resources: self.resources.named(),
            operations: &self.operations,
            producer: self.producer,
            consumer: self.consumer,
            is_prefixed: self.prefixed,
            denies: self.deny,
            host: self.host.as_deref(),
        };
        let options = "specify resources with --topic NAME, --group NAME, --txn ID or --cluster";
        grant.acls().map_err(|why| CliError::Usage(format!("{why}; {options}")))
    }
}

/// Parses an operation name.
pub fn operation(text: &str) -> Result<AclOperation, String> {
    AclOperation::from_name(text).ok_or_else(|| {
        let names: Vec<&str> = AclOperation::ALL.iter().map(|it| it.name()).collect();
        format!("the operations are {}", names.join(", "))
    })
}

/// Prints ACLs as a table. ACLs that differ only in their operation share a row.
pub fn write_table(acls: &[Acl], out: &mut impl Write) -> CliResult {
    let mut rows: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for acl in acls {
        let Acl { resource_type, resource_name, pattern, principal, host, .. } = acl;
        let row = (resource_type, resource_name, pattern, principal, acl.permission, host);
        rows.entry(row).or_default().push(acl.operation.name());
    }
    let mut table =
        Table::new(&["RESOURCE", "NAME", "PRINCIPAL", "PERMISSION", "OPERATIONS", "HOST"]);
    for ((resource_type, name, pattern, principal, permission, host), operations) in rows {
        // As a prefix, `*` is no wildcard: it matches names that start with an asterisk.
        let is_prefixed = *pattern == AclPatternType::Prefixed;
        table.row([
            resource_type.to_string(),
            if is_prefixed { format!("{name}… (prefix)") } else { name.clone() },
            principal.clone(),
            permission.to_string(),
            operations.join(", "),
            host.clone(),
        ]);
    }
    Ok(table.write("", out)?)
}

/// Prints ACLs as JSON, with the same fields as the REST API.
pub fn write_acls_json(acls: &[Acl], out: &mut impl Write) -> CliResult {
    Ok(write_json(&acls.iter().map(acl_json).collect::<Vec<_>>(), out)?)
}

/// Converts an ACL to JSON.
pub fn acl_json(acl: &Acl) -> Value {
    json!({
        "resource_type": acl.resource_type.name(),
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern.name(),
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation.name(),
        "permission": acl.permission.name(),
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        permissions: Rights,
    }

    fn entries(line: &str) -> Result<Vec<String>, String> {
        let words = std::iter::once("add").chain(line.split_whitespace());
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        let entries = line.permissions.entries("User:a").map_err(|error| error.to_string())?;
        Ok(entries.iter().map(ToString::to_string).collect())
    }

    /// `--producer` and `--consumer` grant exactly the permissions that `kafka-acls` grants.
    #[test]
    fn shortcuts_give_what_kafka_gives() {
        assert_eq!(
            entries("--producer --topic t --txn x").unwrap(),
            [
                "ALLOW User:a WRITE on TOPIC:LITERAL:t",
                "ALLOW User:a CREATE on TOPIC:LITERAL:t",
                "ALLOW User:a DESCRIBE on TOPIC:LITERAL:t",
                "ALLOW User:a WRITE on TRANSACTIONAL_ID:LITERAL:x",
                "ALLOW User:a DESCRIBE on TRANSACTIONAL_ID:LITERAL:x",
            ]
        );
        assert_eq!(
            entries("--consumer --topic t --group g --prefixed").unwrap(),
            [
                "ALLOW User:a READ on TOPIC:PREFIXED:t",
                "ALLOW User:a DESCRIBE on TOPIC:PREFIXED:t",
                "ALLOW User:a READ on GROUP:PREFIXED:g",
            ]
        );
    }

    /// An ACL without effect is rejected, so that nobody relies on it.
    #[test]
    fn senseless_entries_are_refused_with_the_next_step() {
        for (line, expected) in [
            ("read", "--topic NAME"),
            ("--consumer --topic t", "--group"),
            ("write --group g", "use one of READ, DELETE, DESCRIBE"),
            ("fly --topic t", "DESCRIBE_CONFIGS"),
            ("read --topic t --host kafka1", "use an IP address"),
        ] {
            let error = entries(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
        assert_eq!(parse_principal("alice").as_deref(), Ok("User:alice"));
        assert!(parse_principal("User:").is_err());
    }
}
