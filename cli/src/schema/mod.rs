//! `milena schema …`: one file per subcommand. [`transport`] reaches a registry, [`registry`] has
//! the requests of its API, and [`file`](mod@file) reads a schema from a file.

mod check;
pub mod config;
mod delete;
mod describe;
mod diff;
pub mod file;
mod get;
mod imports;
mod list;
mod local_check;
mod mode;
mod register;
pub mod registry;
mod target;
mod topics;
pub mod transport;
pub mod warnings;

use std::io::Write;

use clap::Subcommand;

use crate::output::CliResult;

/// The subcommands for schemas.
#[derive(Clone, Debug, Subcommand)]
pub enum SchemaCommand {
    /// List subjects with their latest versions.
    #[command(after_help = "\
Examples:
  milena schema list
  milena schema list orders --schema-registry http://localhost:8081")]
    List(list::List),
    /// Show a subject's versions, compatibility level and mode.
    #[command(after_help = "Example:\n  milena schema describe orders-value")]
    Describe(describe::Describe),
    /// Print a schema.
    #[command(after_help = "\
Examples:
  milena schema get orders-value > order.avsc
  milena schema get orders-value --version 2
  milena schema get --id 7 --json")]
    Get(get::Get),
    /// Compare two versions of a subject, or a version and a file.
    #[command(after_help = "\
Examples:
  milena schema diff orders-value
  milena schema diff orders-value --from 1 --to 3
  milena schema diff orders-value order.avsc")]
    Diff(diff::Diff),
    /// Check that a schema is valid and compatible, without registering it. Exits with 1 if not.
    #[command(after_help = "\
Examples:
  milena schema check orders-value order.avsc --strict
  milena schema check orders-value order.avsc --version 1")]
    Check(check::Check),
    /// Register a schema as a subject's next version.
    #[command(after_help = "\
Examples:
  milena schema register orders-value order.avsc
  milena schema register orders-value order.proto --import-path protos
  milena schema register orders-value order.proto --reference common/money.proto
  milena schema register orders-value order.avsc --reference shop.Money=money@2")]
    Register(register::Register),
    /// Delete a subject, or one of its versions.
    #[command(after_help = "\
Examples:
  milena schema delete orders-value --version 3
  milena schema delete orders-value --permanent")]
    Delete(delete::Delete),
    /// Show or change the compatibility level and other settings.
    #[command(after_help = "\
Examples:
  milena schema config orders-value --compatibility full_transitive
  milena schema config orders-value --reset
  milena schema config --set normalize=true")]
    Config(config::Configure),
    /// Show or change the mode: readwrite, readonly or import.
    #[command(after_help = "\
Examples:
  milena schema mode
  milena schema mode orders-value --set readonly")]
    Mode(mode::ChooseMode),
    /// List the topics that use a subject, according to their names and settings.
    #[command(after_help = "Example:\n  milena schema topics orders-value")]
    Topics(topics::Topics),
}

/// Runs a schema command.
pub fn run(command: SchemaCommand, out: &mut impl Write) -> CliResult {
    match command {
        SchemaCommand::List(arguments) => list::run(&arguments, out),
        SchemaCommand::Describe(arguments) => describe::run(&arguments, out),
        SchemaCommand::Get(arguments) => get::run(&arguments, out),
        SchemaCommand::Diff(arguments) => diff::run(&arguments, out),
        SchemaCommand::Check(arguments) => check::run(&arguments, out),
        SchemaCommand::Register(arguments) => register::run(&arguments, out),
        SchemaCommand::Delete(arguments) => delete::run(&arguments, out),
        SchemaCommand::Config(arguments) => config::run(&arguments, out),
        SchemaCommand::Mode(arguments) => mode::run(&arguments, out),
        SchemaCommand::Topics(arguments) => topics::run(&arguments, out),
    }
}
