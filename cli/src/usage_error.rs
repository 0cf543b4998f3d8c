//! Reports errors in the command line without repeating secrets that it may contain.

use clap::ArgMatches;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use milena_auth::redact;
use milena_cluster::configs;

use crate::vocabulary::tips;

/// Commands next to which people type passwords and tokens.
const COMMANDS_WITH_SECRETS: [&str; 5] = ["--set", "--join", "serve", "token", "user"];

/// Rejects an option of the broker before a command that would ignore it.
pub fn check_broker_options(matches: &ArgMatches) -> Result<(), clap::Error> {
    // These use the options, or reject them with their own advice.
    if matches!(matches.subcommand_name(), None | Some("serve" | "config" | "dev" | "watch")) {
        return Ok(());
    }
    let is_given = |id: &&str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let Some(option) = ["config", "set", "join", "secure"].into_iter().find(is_given) else {
        return Ok(());
    };
    let advice = if option == "config" {
        ", and for client properties use --command-config FILE"
    } else {
        ""
    };
    let message = format!(
        "--{option} before a command is an option of the broker; put options after the \
         command{advice}\n"
    );
    Err(clap::Error::raw(ErrorKind::ArgumentConflict, message))
}

/// Prints the error, help or version, and ends the process.
pub fn exit(mut error: clap::Error, parser: &clap::Command) -> ! {
    let arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let arguments: Vec<String> = arguments.collect();
    tips::add(&mut error, parser, &arguments);
    let Some(secret) = quoted_secret(&error, &arguments) else { error.exit() };
    let message = error.render().to_string().replace(&format!("'{secret}'"), redact::HIDDEN);
    eprint!("{}", redact::scrub(&message, secret));
    if secret.ends_with(".properties") {
        eprintln!("\nTo read a file of settings, use --config FILE.");
    }
    std::process::exit(error.exit_code())
}

/// The text that an error quotes, if it may be a secret.
fn quoted_secret<'a>(error: &'a clap::Error, arguments: &[String]) -> Option<&'a str> {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let has_credentials = |text: &str| {
        text.split_once(':').is_some_and(|(user, rest)| user != "User" && rest.contains('@'))
    };
    // A password's key and its value, with something else than `=` between them.
    let is_password_setting = |text: &str| {
        let mut keys = configs::of_brokers().iter().filter(|key| key.is_sensitive());
        keys.any(|key| text.split_once(key.name).is_some_and(|(_, value)| !value.is_empty()))
    };
    let is_secret = |text: &&str| {
        redact::may_contain_secret(text) || has_credentials(text) || is_password_setting(text)
    };
    let argument = context(ContextKind::InvalidArg);
    // A stray word is often a password, or the second half of one with a space in it.
    let stray = match error.kind() {
        ErrorKind::UnknownArgument => argument.filter(|word| !word.starts_with("--")),
        _ => None,
    };
    let follows_secret = arguments.iter().any(|it| COMMANDS_WITH_SECRETS.contains(&it.as_str()));
    let value = context(ContextKind::InvalidValue);
    let is_join = argument.is_some_and(|flag| flag.starts_with("--join"));
    let subcommand = context(ContextKind::InvalidSubcommand);
    let follows_set = arguments.iter().any(|it| it.starts_with("--set") || it == "--join");
    (stray.filter(|_| follows_secret))
        .or(subcommand.filter(|_| follows_set))
        .or(value.filter(|value| is_join && value.len() > 24))
        .or_else(|| [value, stray, subcommand].into_iter().flatten().find(is_secret))
}
