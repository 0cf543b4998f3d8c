//! `milena user …`: users that authenticate with a password, using SCRAM, and groups of users.

mod administrator_file;
mod client_config;
mod group;
mod list;
mod new_password;
mod password;
mod remove;

use std::io::Write;

use clap::Subcommand;

use super::output::CliResult;

/// The subcommands for users.
#[derive(Clone, Debug, Subcommand)]
pub enum UserCommand {
    /// Add a user, and prompt for the password.
    #[command(after_help = "\
Examples:
  milena user add alice
  milena user add app --generate
  milena user add app --client-config
  milena user add app --password-file - < secret.txt")]
    Add(password::Add),
    /// List users.
    #[command(after_help = "Example:\n  milena user list")]
    List(list::List),
    /// Remove users, with their sessions, delegation tokens and permissions.
    #[command(after_help = "Example:\n  milena user remove alice")]
    Remove(remove::Remove),
    /// Change a user's password, which ends its sessions and delegation tokens.
    #[command(after_help = "\
Examples:
  milena user password alice
  milena user password app --generate")]
    Password(password::Change),
    /// Groups of users, for ACLs, quotas and namespaces: add, remove, delete, list.
    #[command(subcommand)]
    Group(group::GroupCommand),
}

/// Runs a user command.
pub fn run(command: UserCommand, out: &mut impl Write) -> CliResult {
    match command {
        UserCommand::Add(arguments) => password::add(&arguments, out),
        UserCommand::Group(command) => group::run(command, out),
        UserCommand::List(arguments) => list::run(&arguments, out),
        UserCommand::Remove(arguments) => remove::run(&arguments, out),
        UserCommand::Password(arguments) => password::change(&arguments, out),
    }
}
