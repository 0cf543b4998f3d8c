//! `milena cluster token`: issues a join token for a cluster that issues its own certificates.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use milena_broker::tools::issue_token;
use milena_reports::command::CaCommand;
use milena_reports::format::duration::format_duration;
use milena_runtime::config::{HostPort, SecureFiles};

use super::ca_client;
use crate::address::with_port;
use crate::connect::Connect;
use crate::local_node;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, print_stderr};
use crate::time::span;

/// Tokens that are valid for longer come with a warning.
const LONG_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The arguments of `milena cluster token`.
#[derive(Args, Clone, Debug)]
pub struct InviteNode {
    /// How long the token is valid; at most 7 days.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = span)]
    valid_for: Duration,
    /// The address at which the other machine reaches this node's NODES listener, if it differs
    /// from the advertised address.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    address: Option<HostPort>,
    /// The data directory of the node on this machine, if it is not the default one.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

fn address(text: &str) -> Result<HostPort, String> {
    with_port(text)?.parse()
}

/// Prints a join token for one new node.
///
/// # Errors
/// When no secure node has run on this machine, its files cannot be read, or the cluster does
/// not store the token.
pub fn run(arguments: &InviteNode, out: &mut impl Write) -> CliResult {
    let InviteNode { valid_for, address, log_dir } = arguments;
    let files = log_dir.as_deref().map_or_else(local_node::files, SecureFiles::of);
    let token = issue_token(&files, address.clone(), *valid_for)
        .map_err(|error| CliError::Cannot(error.to_string()))?;
    let expires_at_ms = token.secret.expires_at.saturating_mul(1000).cast_signed();
    let command = CaCommand::AddJoinToken { hash: token.secret.hash(), expires_at_ms };
    Connect::with_file(files.local_client())
        .run(async |admin| await_controller(&admin, ca_client::execute(&admin, &command)).await)?;
    if *valid_for > LONG_LIFETIME {
        print_stderr(format_args!(
            "warning: until it is used or expires, anyone who has this token can join the cluster \
             as a node"
        ));
    }
    writeln!(out, "{token}")?;
    print_stderr(format_args!(
        "for one other machine, within {}: milena serve --join TOKEN",
        format_duration(*valid_for)
    ));
    Ok(())
}
