//! `milena acl add`.

use std::io::Write;

use clap::Args;
use milena_admin::acls::{check_denials, find_mistake, parse_principal};

use super::arguments::Rights;
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, next_step_of, print_failure, print_stderr};

/// The arguments of `milena acl add`.
#[derive(Args, Clone, Debug)]
pub struct Add {
    /// The user, as `alice` or `User:alice`; `*` for all users.
    #[arg(value_name = "USER", value_parser = parse_principal)]
    principal: String,
    #[command(flatten)]
    permissions: Rights,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Add, out: &mut impl Write) -> CliResult {
    let acls = arguments.permissions.entries(&arguments.principal)?;
    if acls.is_empty() {
        let message = "specify operations, such as `read`, or use --producer or --consumer";
        return Err(CliError::Usage(message.to_owned()));
    }
    check_denials(&acls).map_err(CliError::Usage)?;
    if let Some(mistake) = acls.iter().find_map(find_mistake) {
        print_stderr(format_args!("warning: {mistake}"));
    }
    let results = arguments
        .connect
        .run(async |admin| await_controller(&admin, admin.create_acls(&acls)).await)?;
    let mut refusals = Vec::new();
    for (acl, result) in acls.iter().zip(results) {
        match result {
            Ok(()) => writeln!(out, "{acl}")?,
            // Print an error only once if several ACLs fail for the same reason.
            Err(refused) if refusals.contains(&refused) => {}
            Err(refused) => {
                print_failure(format_args!("{acl}: {refused}"));
                if let Some(step) = next_step_of(refused.code) {
                    print_stderr(format_args!("        {step}"));
                }
                refusals.push(refused);
            }
        }
    }
    if refusals.is_empty() { Ok(()) } else { Err(CliError::PartialFailure) }
}
