//! `milena acl check`: evaluates the brokers' ACLs and settings the same way the brokers do.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};

use clap::Args;
use milena_client::admin::{
    Acl, AclFilter, AclOperation, AclPatternFilter, AclResourceType, Admin, Resource,
};
use milena_cluster::authorization::{
    AclIndex, AclRequest, AclSubject, AuthorizationReason, StandardAuthorizer,
};
use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::AccessControlEntryRecord;
use serde_json::json;

use super::arguments::{Resources, check_operations, operation, operations_of, principal};
use crate::connect::{Connect, block_on};
use crate::output::{CliError, print_stderr, write_json};
use crate::table::Table;

/// An address that no client has, so that it matches only ACLs for all addresses.
const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The arguments of `milena acl check`.
#[derive(Args, Clone, Debug)]
pub struct Check {
    /// The user to check. By default, every user named in an ACL.
    #[arg(value_name = "USER", value_parser = principal)]
    principal: Option<String>,
    /// The operations to check. By default, all that the resource supports.
    #[arg(value_name = "OPERATION", value_parser = operation)]
    operations: Vec<AclOperation>,
    #[command(flatten)]
    resources: Resources,
    /// The client's IP address. By default, ACLs for specific addresses are ignored.
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The authorization decision for one operation.
struct CheckedRight<'a> {
    principal: &'a str,
    operation: AclOperation,
    resource: (AclResourceType, &'a str),
    is_allowed: bool,
    rule: String,
}

/// Reads `super.users` and `allow.everyone.if.no.acl.found` from a broker.
async fn rules(admin: &Admin) -> Result<(StandardAuthorizer, String), CliError> {
    let node = admin.client().metadata().brokers.keys().next().copied();
    let settings = match node {
        Some(node) => admin.describe_configs(&Resource::Broker(node), false).await,
        None => Ok(Vec::new()),
    };
    let settings = settings.unwrap_or_else(|error| {
        print_stderr(format_args!("super.users are not known: {error}"));
        Vec::new()
    });
    let value = |name: &str| {
        let setting = settings.iter().find(|setting| setting.name == name)?;
        if setting.is_sensitive {
            print_stderr(format_args!("the broker does not show {name}, so it is left out"));
        }
        setting.value.clone()
    };
    let super_users = value("super.users").unwrap_or_default();
    let allows_without_acl = value("allow.everyone.if.no.acl.found").as_deref() == Some("true");
    let rules = StandardAuthorizer::new(&super_users, allows_without_acl);
    Ok((rules.map_err(|invalid| CliError::Cannot(invalid.to_string()))?, super_users))
}

pub fn run(arguments: &Check, out: &mut impl Write) -> Result<(), CliError> {
    let resources = arguments.resources.named();
    if resources.is_empty() {
        let message = "name the resource, such as --topic NAME or --cluster";
        return Err(CliError::Usage(message.to_owned()));
    }
    for (resource_type, _) in &resources {
        check_operations(*resource_type, &arguments.operations)?;
    }
    let (entries, (rules, super_users)) = block_on(async {
        let admin = Admin::new(arguments.connect.client().await?);
        let mut entries = Vec::new();
        for (resource_type, name) in &resources {
            let filter = AclFilter {
                resource_type: Some(*resource_type),
                resource_name: Some((*name).to_owned()),
                pattern: AclPatternFilter::Match,
                ..Default::default()
            };
            entries.extend(admin.describe_acls(&filter).await?);
        }
        Ok((entries, rules(&admin).await?))
    })?;
    let index = index(&entries);
    let principals: BTreeSet<&str> = match &arguments.principal {
        Some(principal) => BTreeSet::from([principal.as_str()]),
        None => {
            let super_users = super_users.split(';').map(str::trim).filter(|it| !it.is_empty());
            super_users.chain(entries.iter().map(|acl| acl.principal.as_str())).collect()
        }
    };
    let mut rights = Vec::new();
    for resource in &resources {
        for principal in &principals {
            rights.extend(arguments.rights(&rules, &index, principal, *resource));
        }
    }
    if arguments.json {
        write_permissions_json(&rights, out)
    } else {
        write_permissions(&rights, out)
    }
}

impl Check {
    fn rights<'a>(
        &self,
        rules: &StandardAuthorizer,
        acls: &AclIndex,
        principal: &'a str,
        resource: (AclResourceType, &'a str),
    ) -> Vec<CheckedRight<'a>> {
        let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
        let subject = AclSubject { kind, name, address: self.host.unwrap_or(NO_ADDRESS) };
        let operations = match &*self.operations {
            [] | [AclOperation::All] => operations_of(resource.0).collect(),
            operations => operations.to_vec(),
        };
        let decide = |operation| {
            let (resource_type, resource_name) = resource;
            let request = AclRequest { subject, operation, resource_type, resource_name };
            let decision = rules.decide(acls, &request);
            // When listing all users, omit those that no ACL applies to, to keep the list short.
            let is_told =
                self.principal.is_some() || decision.reason != AuthorizationReason::DefaultDeny;
            is_told.then(|| CheckedRight {
                principal,
                operation,
                resource,
                is_allowed: decision.is_allowed,
                rule: decision.reason.to_string(),
            })
        };
        operations.into_iter().filter_map(decide).collect()
    }
}

fn index(entries: &[Acl]) -> AclIndex {
    let mut index = AclIndex::default();
    for (id, acl) in (0..).zip(entries) {
        let record = AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_type: acl.resource_type.code(),
            resource_name: acl.resource_name.as_str().into(),
            pattern_type: acl.pattern.code(),
            principal: acl.principal.as_str().into(),
            host: acl.host.as_str().into(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        };
        index.insert((&record).into());
    }
    index
}

fn write_permissions(rights: &[CheckedRight<'_>], out: &mut impl Write) -> Result<(), CliError> {
    if rights.is_empty() {
        writeln!(out, "no user may do anything there; `milena acl add` allows it")?;
        return Ok(());
    }
    let mut table = Table::new(&["RESOURCE", "NAME", "PRINCIPAL", "OPERATION", "ALLOWED", "RULE"]);
    for right in rights {
        let (resource_type, name) = right.resource;
        let principal =
            if right.principal == "User:*" { "every other user" } else { right.principal };
        table.row([
            resource_type.to_string(),
            name.to_owned(),
            principal.to_owned(),
            right.operation.to_string(),
            if right.is_allowed { "yes" } else { "no" }.to_owned(),
            right.rule.clone(),
        ]);
    }
    Ok(table.write("", out)?)
}

fn write_permissions_json(
    rights: &[CheckedRight<'_>],
    out: &mut impl Write,
) -> Result<(), CliError> {
    let rights = rights.iter().map(|right| {
        json!({
            "principal": right.principal,
            "operation": right.operation.name(),
            "resource_type": right.resource.0.name(),
            "resource_name": right.resource.1,
            "is_allowed": right.is_allowed,
            "rule": right.rule,
        })
    });
    Ok(write_json(&rights.collect::<Vec<_>>(), out)?)
}
