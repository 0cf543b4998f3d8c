//! Parses a command line with a parser that knows only the command in its first argument.
//!
//! Building the parser of all commands takes longer than most commands run. It is still needed for
//! help and errors, so a line that this one rejects is parsed again.

use clap::{ArgMatches, Args, Command, CommandFactory as _, Subcommand};

use crate::Line;
use crate::vocabulary::synonyms;

#[derive(Debug, Subcommand)]
enum NoCommand {}

/// Returns `None` unless the process's arguments are valid, and begin with a client command.
pub fn parse() -> Option<ArgMatches> {
    let command = definition(std::env::args_os().nth(1)?.to_str()?)?;
    Line::<NoCommand>::command().subcommand(command).try_get_matches().ok()
}

/// Returns a command as the full parser has it, apart from its help.
fn definition(name: &str) -> Option<Command> {
    let command = match name {
        "acl" => with_commands::<crate::AclCommand>("acl"),
        "apply" => with_options::<crate::Apply>("apply"),
        "bench" => with_commands::<crate::BenchCommand>("bench"),
        "client" => with_commands::<crate::ClientCommand>("client"),
        "cluster" => with_commands::<crate::ClusterCommand>("cluster"),
        "export" => with_options::<crate::Export>("export"),
        "fault" => with_options::<crate::Fault>("fault"),
        "group" => with_commands::<crate::GroupCommand>("group"),
        "lock" => with_options::<crate::Lock>("lock"),
        "log" => with_commands::<crate::LogCommand>("log"),
        "mirror" => with_commands::<crate::MirrorCommand>("mirror"),
        "namespace" => with_commands::<crate::NamespaceCommand>("namespace"),
        "profile" => with_commands::<crate::ProfileCommand>("profile"),
        "queue" => with_commands::<crate::QueueCommand>("queue"),
        "quota" => with_commands::<crate::QuotaCommand>("quota"),
        "restore" => with_options::<crate::Restore>("restore"),
        "schema" => with_commands::<crate::SchemaCommand>("schema"),
        "tier" => with_commands::<crate::TierCommand>("tier"),
        "token" => with_commands::<crate::TokenCommand>("token"),
        "topic" => with_commands::<crate::TopicCommand>("topic"),
        "txn" => with_commands::<crate::TxnCommand>("txn"),
        "user" => with_commands::<crate::UserCommand>("user"),
        "zk" | "zookeeper" => with_commands::<crate::ZooKeeperCommand>("zookeeper").alias("zk"),
        _ => return None,
    };
    Some(synonyms::add(command))
}

fn with_commands<T: Subcommand>(name: &'static str) -> Command {
    T::augment_subcommands(Command::new(name).subcommand_required(true))
}

fn with_options<T: Args>(name: &'static str) -> Command {
    T::augment_args(Command::new(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_the_syntax_of_the_full_parser() {
        let syntax = |it: &Command| {
            let (options, groups) = (Vec::from_iter(it.get_arguments()), it.get_groups().count());
            let commands = Vec::from_iter(it.get_subcommands());
            format!("{options:?} {groups} {commands:?} {}", it.is_subcommand_required_set())
        };
        for full in crate::parsers::command().get_subcommands() {
            if let Some(alone) = definition(full.get_name()) {
                assert!(syntax(&alone) == syntax(full), "{}", full.get_name());
            }
        }
    }
}
