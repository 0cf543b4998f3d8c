//! `milena acl list`.

use std::io::Write;

use clap::Args;
use milena_admin::acls::parse_principal;
use milena_client::admin::{Acl, AclFilter, AclPatternFilter};

use super::arguments::{Resources, write_acls_json, write_table};
use crate::connect::Connect;
use crate::output::CliResult;

/// The arguments of `milena acl list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Lists only the ACLs that name this user.
    #[arg(value_name = "USER", value_parser = parse_principal)]
    principal: Option<String>,
    #[command(flatten)]
    resources: Resources,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    let everywhere = AclFilter { principal: arguments.principal.clone(), ..Default::default() };
    let resources = arguments.resources.named();
    let filters: Vec<AclFilter> = if resources.is_empty() {
        vec![everywhere]
    } else {
        let filter = |(resource_type, name): (_, &str)| AclFilter {
            resource_type: Some(resource_type),
            resource_name: Some(name.to_owned()),
            pattern: AclPatternFilter::Match,
            ..everywhere.clone()
        };
        resources.into_iter().map(filter).collect()
    };
    let mut acls: Vec<Acl> = arguments.connect.run(async |admin| {
        let mut acls = Vec::new();
        for filter in &filters {
            acls.extend(admin.describe_acls(filter).await?);
        }
        Ok(acls)
    })?;
    acls.sort();
    acls.dedup();
    if arguments.json {
        return write_acls_json(&acls, out);
    }
    if acls.is_empty() {
        writeln!(out, "there are no matching ACLs; add one with `milena acl add`")?;
        return Ok(());
    }
    write_table(&acls, out)
}
