//! `milena group delete`.

use std::io::Write;

use clap::Args;

use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::near_names;
use crate::output::{CliError, CliResult, print_failure};

/// The arguments of `milena group delete`.
#[derive(Args, Clone, Debug)]
pub struct Delete {
    /// The groups to delete. They must have no members.
    #[arg(required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Delete, out: &mut impl Write) -> CliResult {
    let question = format!("Delete group {} with all offsets", arguments.groups.join(", "));
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    let mut failed = false;
    arguments.connect.run(async |admin| {
        for group in &arguments.groups {
            match admin.delete_group(group).await {
                Ok(()) => writeln!(out, "{group} deleted")?,
                Err(error) => {
                    failed = true;
                    print_failure(near_names::suggest(admin.client(), error.into()).await);
                }
            }
        }
        Ok(())
    })?;
    if failed { Err(CliError::PartialFailure) } else { Ok(()) }
}
