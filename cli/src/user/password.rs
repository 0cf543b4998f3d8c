//! `milena user add` and `milena user password`.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use milena_admin::users::{self, PARTIAL_PASSWORD_ADVICE, parse_mechanism};
use milena_client::admin::{Admin, ScramMechanism};
use milena_reports::format::timestamp;
use serde_json::json;

use super::administrator_file;
use super::client_config::{self, NewLogin};
use super::new_password::{NewPassword, PasswordSource};
use crate::connect::Connect;
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, write_json};

/// The arguments of `milena user add`.
#[derive(Args, Clone, Debug)]
pub struct Add {
    /// The name of the new user.
    name: String,
    /// The only mechanism with which the user can authenticate. By default both SCRAM-SHA-256 and
    /// SCRAM-SHA-512.
    #[arg(long, value_name = "MECHANISM", value_parser = parse_mechanism)]
    mechanism: Option<ScramMechanism>,
    #[command(flatten)]
    setting: PasswordSetting,
}

/// The arguments of `milena user password`.
#[derive(Args, Clone, Debug)]
pub struct Change {
    /// The user whose password to change.
    name: String,
    /// Also sets the password for this mechanism, if the user has none for it. Can be repeated.
    #[arg(long, value_name = "MECHANISM", value_parser = parse_mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// Keeps the old password valid for this long, such as 24h, so that clients can change one by
    /// one. Repeat it with the new password to change that time. By default the old password stops
    /// working at once.
    #[arg(long, value_name = "DURATION", value_parser = crate::time::span,
        conflicts_with_all = ["mechanism", "iterations"])]
    keep_old: Option<Duration>,
    #[command(flatten)]
    setting: PasswordSetting,
}

/// Options shared by both commands.
#[derive(Args, Clone, Debug)]
struct PasswordSetting {
    #[command(flatten)]
    source: PasswordSource,
    /// The number of hash iterations. More iterations protect the password better but slow down
    /// authentication. Defaults to 4096, or to the previous count.
    #[arg(long, value_name = "COUNT",
        value_parser = clap::value_parser!(u32).range(4096..=16384))]
    iterations: Option<u32>,
    /// Writes client properties with the user's credentials, by default to NAME.properties, and
    /// NAME.librdkafka.conf beside it for librdkafka and kcat. The password is generated if none
    /// is given.
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true,
        default_missing_value = "")]
    client_config: Option<String>,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn add(arguments: &Add, out: &mut impl Write) -> CliResult {
    let Add { name, mechanism, setting } = arguments;
    setting.connect.run(async |admin| {
        let step = format!("`milena user password {name}` changes the password");
        let mechanisms = users::new_mechanisms(&admin, name, *mechanism).await;
        let mechanisms = mechanisms.map_err(|error| CliError::from(error).with_next_step(&step))?;
        setting.apply(&admin, name, &mechanisms, None, "added", out).await
    })
}

pub fn change(arguments: &Change, out: &mut impl Write) -> CliResult {
    let Change { name, mechanism: added, keep_old, setting } = arguments;
    setting.connect.run(async |admin| {
        let step =
            format!("`milena user list` shows the users, `milena user add {name}` adds this one");
        let mechanisms = users::existing_mechanisms(&admin, name, None).await;
        let mut mechanisms =
            mechanisms.map_err(|error| CliError::from(error).with_next_step(&step))?;
        for mechanism in added {
            if mechanisms.iter().all(|(known, _)| known != mechanism) {
                mechanisms.push((*mechanism, milena_client::admin::MIN_ITERATIONS));
            }
        }
        mechanisms.sort_by_key(|(mechanism, _)| mechanism.name());
        setting.apply(&admin, name, &mechanisms, *keep_old, "has a new password", out).await
    })
}

impl PasswordSetting {
    /// Reads the password, sets it for each mechanism with that mechanism's iteration count, and
    /// prints a message with `done`.
    async fn apply(
        &self,
        admin: &Admin,
        user: &str,
        mechanisms: &[(ScramMechanism, u32)],
        keep_old: Option<Duration>,
        done: &str,
        out: &mut impl Write,
    ) -> CliResult {
        if let Some(file) = &self.client_config {
            client_config::check_replaceable(file, user)?;
        }
        let NewPassword { password, is_generated } =
            self.source.read(user, self.client_config.is_some())?;
        let old_expires_at = if let Some(keep_old) = keep_old {
            let rotation = users::rotate_password(admin, user, &password, keep_old);
            timestamp::write(await_controller(admin, rotation).await?)
        } else {
            let setting = users::set_password(admin, user, &password, mechanisms, self.iterations);
            await_controller(admin, setting).await.map_err(warn_of_partial_password)?;
            None
        };
        let updated_file = administrator_file::update(user, &password);
        let set: Vec<&str> = mechanisms.iter().map(|(mechanism, _)| mechanism.name()).collect();
        let file = match (&self.client_config, set.last()) {
            (Some(file), Some(mechanism)) => {
                let login = NewLogin { user, password: &password, mechanism };
                Some(client_config::write(file, login, &self.connect, admin.client()).await?)
            }
            _ => None,
        };
        let shown = (is_generated && file.is_none()).then_some(&password);
        if self.json {
            let told = json!({
                "user": user,
                "mechanisms": set,
                "password": shown,
                "old_password_expires_at": old_expires_at,
                "updated_file": updated_file,
                "client_config": file.as_ref().map(|files| &files.java),
                "librdkafka_config": file.as_ref().and_then(|files| files.librdkafka.as_ref()),
            });
            return Ok(write_json(&told, out)?);
        }
        writeln!(out, "{user} {done}, for {}", set.join(" and "))?;
        if let Some(time) = old_expires_at {
            writeln!(out, "the old password and the user's delegation tokens end at {time}")?;
        }
        if let Some(path) = updated_file {
            writeln!(out, "{} has the new password", path.display())?;
        }
        if let Some(client_config::ClientFiles { java, librdkafka }) = file {
            writeln!(out, "for Java clients and Kafka's tools: {}", java.display())?;
            match librdkafka {
                Some(file) => writeln!(out, "for librdkafka and `kcat -F`: {}", file.display())?,
                None => writeln!(
                    out,
                    "no file for librdkafka: it would strip the leading or trailing whitespace"
                )?,
            }
        }
        if let Some(password) = shown {
            writeln!(out, "password: {password}\nIt is not shown again.")?;
        }
        Ok(())
    }
}

/// Each mechanism takes a request of its own. A controller outage or a lost response can end the
/// command after one of them has taken effect.
fn warn_of_partial_password(error: CliError) -> CliError {
    match &error {
        CliError::LeftBehind(..) => error,
        CliError::Client(cause) if cause.code().is_some() && !cause.is_retriable() => error,
        _ => error.with_left_behind(format!(
            "the password may have been set for some of the mechanisms; {PARTIAL_PASSWORD_ADVICE}"
        )),
    }
}
