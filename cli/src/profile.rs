//! `milena profile …`: named client properties files, one for each cluster that a user works with.
//! `milena_client::settings` locates them; this module creates, shows and removes them.

use std::fmt::Write as _;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use milena_auth::jaas::JaasConfig;
use milena_auth::properties::write_entry;
use milena_auth::redact;
use milena_client::settings::{
    BOOTSTRAP_SERVERS, ClientSettings, Environment, ProfileName, Profiles, PropertiesFile,
};
use milena_runtime::system::private_file;
use serde_json::json;

use crate::address::bootstrap;
use crate::confirmation::Confirmation;
use crate::output::{CliError, CliResult, json_object, write_json};
use crate::table::Table;

/// The properties whose values are shown. All others may be secrets.
const SHOWN: &[&str] = &[
    BOOTSTRAP_SERVERS,
    "client.id",
    "sasl.login.callback.handler.class",
    "sasl.mechanism",
    "sasl.oauthbearer.client.credentials.client.id",
    "security.protocol",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.truststore.location",
    "ssl.truststore.type",
];

/// The subcommands for profiles.
#[derive(Clone, Debug, Subcommand)]
pub enum ProfileCommand {
    /// Add a profile for a cluster, from a client properties file or an address.
    #[command(after_help = "\
Examples:
  milena profile add prod --from app.properties
  milena profile add prod --from client.properties -b kafka1,kafka2
  milena profile add dev -b localhost")]
    Add(Add),
    /// List profiles.
    #[command(after_help = "Example:\n  milena profile list")]
    List(List),
    /// Show a profile without its secrets.
    #[command(after_help = "Example:\n  milena profile show prod")]
    Show(Show),
    /// Use a profile by default for commands that do not specify a cluster.
    #[command(after_help = "Examples:\n  milena profile use prod\n  milena profile use --none")]
    Use(Use),
    /// Remove profiles.
    #[command(after_help = "Example:\n  milena profile remove prod")]
    Remove(Remove),
}

/// The arguments of `milena profile add`.
#[derive(Args, Clone, Debug)]
pub struct Add {
    /// The profile name: letters, digits, - and _.
    name: ProfileName,
    /// The client properties file to copy.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Bootstrap brokers, separated by commas. Defaults to those in the file.
    #[arg(short, long, value_name = "HOST:PORT", value_parser = bootstrap,
        required_unless_present = "from", visible_alias = "bootstrap-server")]
    bootstrap: Option<String>,
    /// Replaces the profile if it exists.
    #[arg(long)]
    replace: bool,
}

/// The arguments of `milena profile list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// The arguments of `milena profile show`.
#[derive(Args, Clone, Debug)]
pub struct Show {
    /// The profile to show.
    name: ProfileName,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
}

/// The arguments of `milena profile use`.
#[derive(Args, Clone, Debug)]
pub struct Use {
    /// The profile to use by default.
    #[arg(required_unless_present = "none", conflicts_with = "none")]
    name: Option<ProfileName>,
    /// Stops using a profile by default.
    #[arg(long)]
    none: bool,
}

/// The arguments of `milena profile remove`.
#[derive(Args, Clone, Debug)]
pub struct Remove {
    /// The profiles to remove.
    #[arg(required = true)]
    names: Vec<ProfileName>,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Runs a profile command.
pub fn run(command: ProfileCommand, out: &mut impl Write) -> CliResult {
    let profiles = Profiles::of(&Environment::of_process());
    match command {
        ProfileCommand::Add(arguments) => add(&profiles, &arguments, out),
        ProfileCommand::List(List { json }) => list(&profiles, json, out),
        ProfileCommand::Show(Show { name, json }) => show(&profiles, name, json, out),
        ProfileCommand::Use(Use { name, .. }) => select(&profiles, name.as_ref(), out),
        ProfileCommand::Remove(Remove { names, confirmation }) => {
            let listed: Vec<String> = names.iter().map(ToString::to_string).collect();
            confirmation.confirm_locally(&format!("Remove profile {}", listed.join(", ")))?;
            remove(&profiles, &names, out)
        }
    }
}

fn add(profiles: &Profiles, arguments: &Add, out: &mut impl Write) -> CliResult {
    let Add { name, from, bootstrap: named, replace } = arguments;
    let existing = profiles.all()?.remove(name);
    if existing.is_some() && !replace {
        return Err(CliError::Cannot(format!(
            "profile {name} exists; `milena profile show {name}` shows it, --replace replaces it"
        )));
    }
    let mut settings = match from {
        Some(path) => ClientSettings::read(PropertiesFile { profile: None, path: path.clone() })?,
        None => ClientSettings::default(),
    };
    // Validate now: errors are easier to fix than when the profile is needed.
    settings.security()?;
    let servers = match (named, settings.bootstrap()) {
        (Some(named), _) => named.clone(),
        (None, Some(servers)) => bootstrap(servers).map_err(CliError::Usage)?,
        (None, None) => {
            return Err(CliError::Usage(
                "the file has no bootstrap.servers; specify brokers with -b HOST:PORT".to_owned(),
            ));
        }
    };
    settings.properties.insert(BOOTSTRAP_SERVERS.to_owned(), servers);
    let mut text = String::new();
    for (key, value) in &settings.properties {
        let written = if key.ends_with(".location") && !value.trim().is_empty() {
            // The profile must work from any working directory.
            let path = std::path::absolute(value.trim())?;
            write_entry(&mut text, key, &path.to_string_lossy())
        } else {
            write_entry(&mut text, key, value)
        };
        written.map_err(std::io::Error::other)?;
    }
    let path = match existing {
        Some(path) => path,
        None => profiles.place_of(name)?,
    };
    replace_file(&path, &text)?;
    writeln!(out, "{name} added: `milena --profile {name} …` connects to this cluster")?;
    Ok(writeln!(out, "`milena profile use {name}` makes it the default")?)
}

/// Writes a file that only this user may read.
fn replace_file(path: &Path, text: &str) -> CliResult {
    let written = private_file::replace(path, text);
    written.map_err(|error| CliError::Cannot(format!("{}: {error}", path.display())))
}

fn list(profiles: &Profiles, is_json: bool, out: &mut impl Write) -> CliResult {
    let current = profiles.current()?;
    let mut table = Table::new(&["PROFILE", "BROKERS", "USER", "IN USE"]);
    let mut told = Vec::new();
    for (name, path) in profiles.all()? {
        let is_current = current.as_ref() == Some(&name);
        let file = PropertiesFile { profile: Some(name.clone()), path: path.clone() };
        let (brokers, user) = match ClientSettings::read(file) {
            Ok(settings) => (settings.bootstrap().map(str::to_owned), user(&settings)),
            // One broken profile does not affect the others.
            Err(error) => (Some(error.to_string()), None),
        };
        told.push(json!({
            "name": name.to_string(), "bootstrap": brokers, "user": user, "in_use": is_current,
            "file": path,
        }));
        let used = if is_current { "yes" } else { "" };
        let or_none = |text: Option<String>| text.unwrap_or_else(|| "–".to_owned());
        table.row([name.to_string(), or_none(brokers), or_none(user), used.to_owned()]);
    }
    if is_json {
        return Ok(write_json(&told, out)?);
    }
    if told.is_empty() {
        writeln!(out, "there are no profiles; `milena profile add NAME --from FILE` adds one")?;
        return Ok(());
    }
    Ok(table.write("", out)?)
}

/// Returns the user name, if the profile authenticates with a password.
fn user(settings: &ClientSettings) -> Option<String> {
    let jaas = JaasConfig::read(settings.properties.get("sasl.jaas.config")?).ok()?;
    jaas.login().map(|(user, _)| user.to_owned())
}

fn show(profiles: &Profiles, name: ProfileName, is_json: bool, out: &mut impl Write) -> CliResult {
    let path = profiles.find(&name)?;
    let file = PropertiesFile { profile: Some(name.clone()), path: path.clone() };
    let settings = ClientSettings::read(file)?;
    let entries = settings.properties.iter();
    let shown = entries.filter(|(key, value)| redact::may_display_key(key, value));
    let shown = shown.map(|(key, value)| {
        let is_shown = SHOWN.contains(&key.as_str()) && !redact::may_contain_secret(value);
        (key.as_str(), if is_shown { value.as_str() } else { "[hidden]" })
    });
    if is_json {
        let properties = json_object(shown.map(|(key, value)| (key, value.into())));
        let told = json!({
            "name": name.to_string(), "file": path, "user": user(&settings),
            "properties": properties,
        });
        return Ok(write_json(&told, out)?);
    }
    let mut text = format!("# {}\n", path.display());
    if let Some(user) = user(&settings) {
        let _ = writeln!(text, "# authenticates as {user}");
    }
    for (key, value) in shown {
        let _ = writeln!(text, "{key}={value}");
    }
    Ok(out.write_all(text.as_bytes())?)
}

fn select(profiles: &Profiles, name: Option<&ProfileName>, out: &mut impl Write) -> CliResult {
    let Some(name) = name else {
        private_file::remove(&profiles.current_file()?)?;
        return Ok(writeln!(out, "no profile is in use")?);
    };
    profiles.find(name)?;
    replace_file(&profiles.current_file()?, &format!("{name}\n"))?;
    Ok(writeln!(out, "{name} is in use: commands connect to this cluster by default")?)
}

fn remove(profiles: &Profiles, names: &[ProfileName], out: &mut impl Write) -> CliResult {
    for name in names {
        let path = profiles.find(name)?;
        if profiles.current()?.as_ref() == Some(name) {
            private_file::remove(&profiles.current_file()?)?;
        }
        private_file::remove(&path)?;
        writeln!(out, "{name} removed")?;
    }
    Ok(())
}
