//! `milena cluster`: state, configuration and members of the cluster.

mod arguments;
mod balance;
pub(super) mod balancer_client;
mod ca;
mod ca_client;
mod can_stop;
mod configs;
mod disks;
pub(super) mod drain;
mod elected;
mod features;
mod fork;
mod health;
mod info;
mod leaders;
mod loggers;
mod quorum;
mod remove;
mod token;
mod unclean;
mod voters;

use std::io::Write;

use clap::Subcommand;

use super::output::CliResult;

/// The cluster subcommands.
#[derive(Clone, Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the brokers, the metadata quorum and the features.
    #[command(after_help = "Example:\n  milena cluster info --bootstrap kafka1,kafka2")]
    Info(info::Info),
    /// Report problems and how to fix them; fails if there are any.
    #[command(after_help = "\
Examples:
  milena cluster health
  until milena cluster health --brokers 3 --voters 3; do sleep 1; done")]
    Health(health::Health),
    /// Check that partitions and the metadata quorum can do without a node; fails if not.
    #[command(after_help = "\
Examples:
  milena cluster can-stop 3
  until milena cluster can-stop 3; do sleep 1; done

Exit codes: 0 it can stop, 1 not now or unknown, 2 there is no such node.")]
    CanStop(can_stop::CanStop),
    /// Show how many partitions each broker leads; elect leaders or move leadership.
    #[command(after_help = "Example:\n  milena cluster leaders")]
    Leaders(leaders::Leaders),
    /// Show the brokers' disks; move replicas between the disks of one broker.
    #[command(after_help = "\
Examples:
  milena cluster disks
  milena cluster disks balance --dry-run")]
    Disks(disks::Disks),
    /// Show and change settings of running brokers.
    Config(configs::Configs),
    /// Show a broker's log levels, or change them without a restart.
    #[command(after_help = "Example:\n  milena cluster loggers --broker 2")]
    Loggers(loggers::Loggers),
    /// Show or change feature levels.
    #[command(after_help = "Example:\n  milena cluster features")]
    Features(features::Features),
    /// Spread replicas, leaders and data evenly over the brokers.
    #[command(after_help = "\
Examples:
  milena cluster balance --dry-run
  milena cluster balance")]
    Balance(balance::Balance),
    /// Reassign all replicas of a broker to other brokers.
    #[command(after_help = "Example:\n  milena cluster drain 3 --throttle 50000000")]
    Drain(drain::Leaving),
    /// Decommission a node: drain it, remove it from the quorum and unregister it.
    #[command(after_help = "Example:\n  milena cluster remove 3")]
    Remove(drain::Leaving),
    /// Print a token that lets another machine join a cluster that runs with --secure.
    #[command(after_help = "\
Examples:
  milena cluster token
  milena cluster token --valid-for 10m")]
    Token(token::InviteNode),
    /// Show or rotate the certificate authority (CA) of a cluster that runs with --secure.
    #[command(after_help = "\
Examples:
  milena cluster ca status
  milena cluster ca rotate")]
    Ca(ca::Ca),
    /// Show or change the voters of the metadata quorum.
    #[command(after_help = "Example:\n  milena cluster voters")]
    Voters(voters::Voters),
    /// Make stopped copies of nodes a cluster of their own, with a new cluster id.
    #[command(after_help = "Example:\n  milena cluster fork rehearsal --log-dir /mnt/snapshot")]
    Fork(fork::Fork),
}

/// Runs a cluster command.
pub fn run(command: ClusterCommand, out: &mut impl Write) -> CliResult {
    match command {
        ClusterCommand::Info(arguments) => info::run(&arguments, out),
        ClusterCommand::Health(arguments) => health::run(&arguments, out),
        ClusterCommand::CanStop(arguments) => can_stop::run(&arguments, out),
        ClusterCommand::Leaders(arguments) => leaders::run(&arguments, out),
        ClusterCommand::Disks(arguments) => disks::run(&arguments, out),
        ClusterCommand::Config(arguments) => configs::run(&arguments, out),
        ClusterCommand::Loggers(arguments) => loggers::run(&arguments, out),
        ClusterCommand::Features(arguments) => features::run(&arguments, out),
        ClusterCommand::Balance(arguments) => balance::run(&arguments, out),
        ClusterCommand::Drain(arguments) => drain::run(&arguments, out),
        ClusterCommand::Remove(arguments) => remove::run(&arguments, out),
        ClusterCommand::Token(arguments) => token::run(&arguments, out),
        ClusterCommand::Ca(arguments) => ca::run(&arguments, out),
        ClusterCommand::Voters(arguments) => voters::run(&arguments, out),
        ClusterCommand::Fork(arguments) => fork::run(&arguments, out),
    }
}
