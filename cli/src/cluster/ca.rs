//! `milena cluster ca`: shows and rotates the CA of a secure cluster.
//!
//! The cluster carries out a rotation by itself. The command begins it and follows its progress, so
//! it can be interrupted and run again.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use milena_auth::authority::ca_fingerprint;
use milena_broker::tools::{CaStatus, admit_key};
use milena_client::admin::Admin;
use milena_cluster::trust::{CaCertificate, CaState, RotationRejection, RotationStage};
use milena_reports::command::CaCommand;
use milena_runtime::config::SecureFiles;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::arguments::ClusterArguments;
use super::ca_client;
use crate::local_node;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, print_stderr, write_json};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The command gives up once a rotation has not advanced for so long.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// The arguments of `milena cluster ca`.
#[derive(Args, Clone, Debug)]
pub struct Ca {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Show the trusted CAs, the progress of a rotation, and each node's certificate.
    #[command(after_help = "Example:\n  milena cluster ca status")]
    Status,
    /// Print the certificates of the trusted CAs in PEM, as a truststore for clients.
    #[command(after_help = "Example:\n  milena cluster ca certificate > authority.pem")]
    Certificate,
    /// Replace the CA and the keys of all nodes while the cluster runs, or resume doing so.
    #[command(after_help = "\
Examples:
  milena cluster ca rotate
  milena cluster ca rotate --finish")]
    Rotate {
        /// Confirms that all clients trust the new CA, if the rotation waits for that.
        #[arg(long)]
        finish: bool,
    },
    /// Let the voter on this machine accept the new key of a node that has lost its own. This needs
    /// no quorum.
    #[command(after_help = "\
Example:
  milena cluster ca admit 2 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08")]
    Admit {
        /// The id of the node that has lost its key.
        #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        /// The fingerprint of its new key, from its log.
        #[arg(value_name = "FINGERPRINT", value_parser = parse_fingerprint)]
        key: String,
        /// The data directory of the voter on this machine, if it is not the default one.
        #[arg(long, value_name = "DIR")]
        log_dir: Option<PathBuf>,
    },
}

fn parse_fingerprint(text: &str) -> Result<String, &'static str> {
    let is_valid = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| text.to_ascii_lowercase()).ok_or("expected 64 hexadecimal digits")
}

pub fn run(arguments: &Ca, out: &mut impl Write) -> CliResult {
    if let Some(Action::Admit { node, key, log_dir }) = &arguments.action {
        let files = log_dir.as_deref().map_or_else(local_node::files, SecureFiles::of);
        admit_key(&files, *node, key).map_err(|error| CliError::Cannot(error.to_string()))?;
        if arguments.shared.json {
            return Ok(write_json(&json!({ "node_id": node, "key": key }), out)?);
        }
        return Ok(writeln!(
            out,
            "for one hour, the voter on this machine accepts this key for node {node}; repeat the \
             command on the other voters"
        )?);
    }
    let status = arguments.shared.connect.run(async |admin| {
        let status = ca_client::status(&admin).await?.ok_or_else(|| {
            let reason = "the cluster has no CA of its own: it does not run with --secure";
            CliError::Cannot(reason.to_owned())
        })?;
        match arguments.action {
            Some(Action::Rotate { finish }) => rotate(&admin, status, finish).await,
            _ => Ok(status),
        }
    })?;
    match arguments.action {
        Some(Action::Certificate) => Ok(write!(out, "{}", state_of(&status)?.truststore())?),
        _ if arguments.shared.json => Ok(write_json(&to_json(&status), out)?),
        _ => write_status(&status, out),
    }
}

fn state_of(status: &CaStatus) -> CliResult<&CaState> {
    status.ca.as_ref().ok_or_else(|| CliError::Cannot(RotationRejection::NotEnabled.to_string()))
}

/// Follows a rotation until it is complete, or waits for the operator.
async fn rotate(admin: &Admin, mut status: CaStatus, finish: bool) -> CliResult<CaStatus> {
    let ca = state_of(&status)?;
    if finish && ca.stage == RotationStage::Stable {
        print_stderr(format_args!("no rotation is in progress"));
        return Ok(status);
    }
    let replaced = ca.oldest().generation;
    // The operator's confirmation is for the CA that clients were given, not for a later one.
    let confirmed = (finish && ca.waits_for_clients).then_some(ca.newest.generation);
    let (mut shown, mut deadline) = (String::new(), Instant::now() + STALL_TIMEOUT);
    loop {
        let ca = state_of(&status)?;
        if ca.oldest().generation > replaced {
            print_stderr(format_args!(
                "the CA has been rotated. Clients that still trust the previous CA accept anything \
                 signed with its key: give them the output of `milena cluster ca certificate`"
            ));
            return Ok(status);
        }
        let generation = ca.newest.generation;
        let command = if ca.waits_for_clients && confirmed == Some(generation) {
            CaCommand::ConfirmClients { generation }
        } else if ca.waits_for_clients && has_distributed(&status) {
            print_stderr(format_args!(
                "the previous CA cannot cross-sign the new one, so the rotation waits for the \
                 clients: give all of them the output of `milena cluster ca certificate`, then run \
                 `milena cluster ca rotate --finish`"
            ));
            return Ok(status);
        } else {
            CaCommand::Rotate { replaced }
        };
        let progress = format!("{}; waiting for {}", stage_text(ca), awaited_nodes(&status));
        if ca.stage != RotationStage::Stable && progress != shown {
            print_stderr(format_args!("{progress}"));
            (shown, deadline) = (progress, Instant::now() + STALL_TIMEOUT);
        }
        let executed = await_controller(admin, ca_client::execute(admin, &command)).await;
        // Only a rotation that has begun outlasts the lack of a controller.
        if ca.stage == RotationStage::Stable && matches!(executed, Err(CliError::Cannot(_))) {
            return executed.map(|()| status);
        }
        let polled = async {
            executed?;
            sleep(POLL_INTERVAL).await;
            ca_client::status(admin).await
        };
        match polled.await {
            Ok(Some(newer)) if newer.ca.is_some() => status = newer,
            Err(CliError::Client(error)) if !ca_client::is_temporary(&error) => {
                return Err(error.into());
            }
            _ => sleep(POLL_INTERVAL).await,
        }
        if Instant::now() >= deadline {
            return Err(CliError::Cannot(format!(
                "the rotation has not advanced for {} s: check `milena cluster health` and the \
                 log of {}, then run this command again",
                STALL_TIMEOUT.as_secs(),
                awaited_nodes(&status)
            )));
        }
    }
}

/// Names the nodes that the current step waits for. The active controller begins the next one.
fn awaited_nodes(status: &CaStatus) -> String {
    let names: Vec<String> = status.pending.iter().map(|id| format!("node {id}")).collect();
    if names.is_empty() { "the active controller".to_owned() } else { names.join(", ") }
}

/// Whether a majority of the voters has the new CA's key, so that it cannot be lost any more.
fn has_distributed(status: &CaStatus) -> bool {
    let voters = || status.nodes.iter().filter(|(_, entry)| entry.is_voter);
    voters().filter(|(id, _)| status.pending.contains(id)).count() * 2 < voters().count()
}

fn stage_text(ca: &CaState) -> &'static str {
    match ca.stage {
        RotationStage::Stable => "none in progress",
        RotationStage::Distributing => "step 1 of 2, nodes add the new CA to their truststores",
        RotationStage::Reissuing => "step 2 of 2, nodes replace their keys and certificates",
    }
}

fn fingerprint(ca: &CaCertificate) -> String {
    ca_fingerprint(&ca.certificate).map(|it| it.to_string()).unwrap_or_default()
}

fn write_status(status: &CaStatus, out: &mut impl Write) -> CliResult {
    if let Some(ca) = &status.ca {
        for trusted in ca.trusted() {
            writeln!(out, "CA {:<7}SHA-256 {}", trusted.generation, fingerprint(trusted))?;
        }
        writeln!(out, "rotation  {}\n\nNODE  SIGNED-BY  CA-KEY  UP-TO-DATE", stage_text(ca))?;
        let yes = |holds: bool| if holds { "yes" } else { "no" };
        for (id, entry) in &status.nodes {
            let issuer = match entry.report.certificate_generation {
                0 => "-".to_owned(),
                generation => format!("CA {generation}"),
            };
            let has_key = yes(entry.report.ca_key_generation > 0);
            writeln!(out, "{id:<6}{issuer:<11}{has_key:<8}{}", yes(!status.pending.contains(id)))?;
        }
    }
    Ok(status.warnings().iter().try_for_each(|warning| writeln!(out, "warning: {warning}"))?)
}

fn to_json(status: &CaStatus) -> serde_json::Value {
    let ca = status.ca.as_ref();
    let trusted = ca.into_iter().flat_map(CaState::trusted);
    let trusted =
        trusted.map(|it| json!({ "generation": it.generation, "sha256": fingerprint(it) }));
    let nodes = status.nodes.iter().map(|(id, entry)| {
        json!({ "node_id": id, "signed_by": entry.report.certificate_generation,
            "has_ca_key": entry.report.ca_key_generation > 0,
            "is_up_to_date": !status.pending.contains(id) })
    });
    json!({
        "trusted": trusted.collect::<Vec<_>>(),
        "stage": ca.map(|ca| ca.stage),
        "waits_for_clients": ca.is_some_and(|ca| ca.waits_for_clients),
        "accepts_shared_identity": ca.is_none_or(|ca| ca.accepts_shared_identity),
        "nodes": nodes.collect::<Vec<_>>(),
        "warnings": status.warnings(),
    })
}
