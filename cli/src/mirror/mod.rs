//! `milena mirror …`: links that copy another cluster into this one.

mod arguments;
mod control;
mod display;
mod export;
mod failover;
mod list;
mod promote;
mod setup;
mod status;
mod verify;

use std::io::Write;

use clap::Subcommand;

use super::output::CliResult;

/// The subcommands for mirroring.
#[derive(Clone, Debug, Subcommand)]
pub enum MirrorCommand {
    /// Copy topics and group offsets from another cluster into this one, at the same offsets.
    #[command(after_help = "\
Examples:
  milena mirror create old --from kafka1:9092 --dry-run
  milena mirror create east --from east1:9093 --source-config east.properties --topics 'orders.*'

Like all mirror commands but release and reverse, it runs against the destination.")]
    Create(setup::Create),
    /// Change the settings of a link. Those that are not given stay.
    #[command(after_help = "\
Examples:
  milena mirror alter old --rate 50MB
  milena mirror alter old --exclude-topics 'test-.*' --acls=false

A repeatable option replaces the whole list; an empty value clears it.")]
    Alter(setup::Alter),
    /// List the links, and the topics that another cluster has taken over.
    #[command(after_help = "Example:\n  milena mirror list")]
    List(list::List),
    /// Show the lag of a link, what a failover would lose, and why partitions have stopped.
    #[command(after_help = "\
Examples:
  milena mirror status old --topic orders --partitions
  milena mirror status old --wait --timeout 2h")]
    Status(status::Status),
    /// Stop copying. The mirrors stay readable.
    #[command(after_help = "Example:\n  milena mirror pause old --topic orders")]
    Pause(control::Pause),
    /// Continue copying after a pause or a stop, or cancel a promotion.
    #[command(after_help = "\
Examples:
  milena mirror resume old
  milena mirror resume old --topic orders --truncate")]
    Resume(control::Resume),
    /// Switch to this cluster as planned: stop writes at the source, copy the rest, accept writes.
    #[command(after_help = "\
Examples:
  milena mirror promote old
  milena mirror promote old --topic orders --fence acl --timeout 5m

Ctrl-C cancels the promotion.")]
    Promote(promote::Promote),
    /// Switch to this cluster at once, without the source. What is not copied yet is lost.
    #[command(after_help = "\
Example:
  milena mirror failover east

Open transactions are aborted. Repeat the command to see its report again.")]
    Failover(failover::Failover),
    /// Make a former source follow the cluster that has taken over. Only the difference is copied.
    #[command(after_help = "\
Example:
  milena mirror reverse west --from west1:9092 --bootstrap east1:9092

It runs against the former source, and prints its plan first. Options that you omit are inherited
from the former link. Open transactions are aborted, and records that only this cluster has are
moved into quarantined files, which `milena mirror export` reads.")]
    Reverse(setup::Reverse),
    /// Read the topics in both clusters and compare them batch by batch. Fails unless all is equal.
    #[command(after_help = "\
Examples:
  milena mirror verify old
  milena mirror verify old --topic orders --source-command-config old.properties

It compares up to the source's ends at its start, and promoted topics up to the switch. In
compacted topics, it compares the records that both clusters have.")]
    Verify(verify::Verify),
    /// Print the records of quarantined files as JSON lines, without a broker.
    #[command(after_help = "\
Examples:
  milena mirror export /var/lib/milena/orders-0 --from-offset 1200 > lost.jsonl
  milena topic produce orders --input json < lost.jsonl

`milena mirror status` shows the files and the offset. Records of transactions that have not ended
in the files are marked as pending.")]
    Export(export::Export),
    /// On a source, make topics writable again that another cluster has taken over.
    #[command(after_help = "Example:\n  milena mirror release --topic orders")]
    Release(control::Release),
    /// Delete a link. Promoted topics stay.
    #[command(after_help = "\
Examples:
  milena mirror delete old
  milena mirror delete old --delete-mirrors")]
    Delete(control::Delete),
}

/// Runs a `milena mirror` command.
pub fn run(command: MirrorCommand, out: &mut impl Write) -> CliResult {
    match command {
        MirrorCommand::Create(arguments) => setup::create(&arguments, out),
        MirrorCommand::Alter(arguments) => setup::alter(&arguments, out),
        MirrorCommand::List(arguments) => list::run(&arguments, out),
        MirrorCommand::Status(arguments) => status::run(&arguments, out),
        MirrorCommand::Pause(arguments) => control::pause(&arguments, out),
        MirrorCommand::Resume(arguments) => control::resume(&arguments, out),
        MirrorCommand::Promote(arguments) => promote::run(&arguments, out),
        MirrorCommand::Failover(arguments) => failover::run(&arguments, out),
        MirrorCommand::Reverse(arguments) => setup::reverse(&arguments, out),
        MirrorCommand::Verify(arguments) => verify::run(&arguments, out),
        MirrorCommand::Export(arguments) => export::run(&arguments, out),
        MirrorCommand::Release(arguments) => control::release(&arguments, out),
        MirrorCommand::Delete(arguments) => control::delete(&arguments, out),
    }
}
