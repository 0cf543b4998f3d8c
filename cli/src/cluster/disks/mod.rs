//! `milena cluster disks`: shows the brokers' data directories and moves replicas between the
//! directories of one broker.

mod balance;
mod relocate;
mod show;

use std::io::Write;

use clap::{Args, Subcommand};

use super::arguments::{ClusterArguments, SelectedBrokers};
use crate::output::CliResult;

/// The arguments of `milena cluster disks`.
#[derive(Args, Clone, Debug)]
pub struct Disks {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    brokers: SelectedBrokers,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Move replicas of a topic to another directory on the broker given by --broker. To cancel a
    /// move, specify the directory that the replicas are currently in.
    #[command(after_help = "\
Examples:
  milena cluster disks move orders --broker 2 --to /disk2
  milena cluster disks move orders --partition 3 --broker 2 --to /disk2")]
    Move(relocate::MoveReplicas),
    /// Move replicas from the fullest disks of each broker to its emptiest ones.
    #[command(after_help = "\
Examples:
  milena cluster disks balance --dry-run
  milena cluster disks balance --broker 2")]
    Balance(balance::Balance),
}

pub fn run(arguments: &Disks, out: &mut impl Write) -> CliResult {
    let (brokers, json) = (&arguments.brokers, arguments.shared.json);
    arguments.shared.connect.run(async |admin| match &arguments.change {
        None => show::show(&admin, brokers, json, out).await,
        Some(Change::Move(wanted)) => wanted.run(&admin, brokers, json, out).await,
        Some(Change::Balance(wanted)) => wanted.run(&admin, brokers, json, out).await,
    })
}
