//! `milena acl remove`.

use std::io::Write;

use clap::Args;
use milena_admin::acls::parse_principal;
use milena_client::admin::{AclFilter, AclOperation, AclPatternFilter};

use super::arguments::Rights;
use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult};

/// The arguments of `milena acl remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The user whose ACLs to remove. Without operations and resources, removes all of the user's
    /// ALLOW ACLs, or with --deny all DENY ACLs.
    #[arg(value_name = "USER", value_parser = parse_principal)]
    principal: String,
    #[command(flatten)]
    permissions: Rights,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Remove, out: &mut impl Write) -> CliResult {
    let filters = arguments.filters()?;
    let which = if arguments.permissions.resources.named().is_empty() { "all" } else { "the" };
    let question = format!("Remove {which} matching ACLs of {}", arguments.principal);
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    let results = arguments
        .connect
        .run(async |admin| await_controller(&admin, admin.delete_acls(&filters)).await)?;
    let mut removed = Vec::new();
    for result in results {
        removed.extend(result.map_err(|refused| refused.of("ACLs"))?);
    }
    removed.sort();
    removed.dedup();
    if removed.is_empty() {
        return Err(CliError::Cannot(
            "there are no matching ACLs; `milena acl list` shows all of them".to_owned(),
        ));
    }
    for acl in removed {
        writeln!(out, "removed {acl}")?;
    }
    Ok(())
}

impl Remove {
    fn filters(&self) -> CliResult<Vec<AclFilter>> {
        let Self { principal, permissions: rights, .. } = self;
        if rights.producer || rights.consumer {
            return Ok(rights.entries(principal)?.iter().map(AclFilter::only).collect());
        }
        let resources = rights.resources.named();
        let operations: Vec<Option<AclOperation>> = match &*rights.operations {
            [] => vec![None],
            operations => operations.iter().copied().map(Some).collect(),
        };
        let mut filters = Vec::new();
        for operation in operations {
            let everywhere = AclFilter {
                principal: Some(principal.clone()),
                host: rights.host.clone(),
                operation,
                permission: Some(rights.permission()),
                ..Default::default()
            };
            filters.extend(resources.iter().map(|(resource_type, name)| AclFilter {
                resource_type: Some(*resource_type),
                resource_name: Some((*name).to_owned()),
                pattern: AclPatternFilter::Exactly(rights.pattern()),
                ..everywhere.clone()
            }));
            if resources.is_empty() {
                filters.push(everywhere);
            }
        }
        Ok(filters)
    }
}
