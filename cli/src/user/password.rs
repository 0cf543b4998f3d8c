//! `milena user add` and `milena user password`.

use std::io::Write;

use clap::Args;
use milena_client::admin::{Admin, MIN_ITERATIONS, ScramMechanism, UserChange, UserCredential};
use serde_json::json;

use super::client_config::{self, NewLogin};
use super::credentials::{credentials, mechanism, unknown};
use super::new_password::{NewPassword, PasswordSource};
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, write_json};

/// The arguments of `milena user add`.
#[derive(Args, Clone, Debug)]
pub struct Add {
    /// The user whose password to change.
    name: String,
    /// The only mechanism with which the user can authenticate. By default both SCRAM-SHA-256 and
    /// SCRAM-SHA-512.
    #[arg(long, value_name = "MECHANISM", value_parser = mechanism)]
    mechanism: Option<ScramMechanism>,
    #[command(flatten)]
    setting: PasswordSetting,
}

/// The arguments of `milena user password`.
#[derive(Args, Clone, Debug)]
pub struct Change {
    /// The user whose password to change.
    name: String,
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

pub fn add(arguments: &Add, out: &mut impl Write) -> Result<(), CliError> {
    let Add { name, mechanism, setting } = arguments;
    block_on(async {
        let admin = Admin::new(setting.connect.client().await?);
        if !credentials(&admin, name).await?.is_empty() {
            return Err(CliError::Cannot(format!(
                "user {name} exists; `milena user password {name}` changes the password"
            )));
        }
        let is_meant = |it: &ScramMechanism| mechanism.is_none_or(|only| only == *it);
        let mechanisms: Vec<_> = ScramMechanism::ALL
            .into_iter()
            .filter(is_meant)
            .map(|mechanism| (mechanism, MIN_ITERATIONS))
            .collect();
        setting.apply(&admin, name, &mechanisms, "added", out).await
    })
}

pub fn change(arguments: &Change, out: &mut impl Write) -> Result<(), CliError> {
    let Change { name, setting } = arguments;
    block_on(async {
        let admin = Admin::new(setting.connect.client().await?);
        let credentials = credentials(&admin, name).await?;
        let known = |it: &UserCredential| {
            let iterations = u32::try_from(it.iterations).unwrap_or(MIN_ITERATIONS);
            Some((ScramMechanism::of_name(&it.mechanism)?, iterations))
        };
        let mechanisms: Vec<_> = credentials.iter().filter_map(known).collect();
        if mechanisms.is_empty() {
            return Err(unknown(name));
        }
        setting.apply(&admin, name, &mechanisms, "has a new password", out).await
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
        done: &str,
        out: &mut impl Write,
    ) -> Result<(), CliError> {
        if let Some(file) = &self.client_config {
            client_config::check_replaceable(file, user)?;
        }
        let NewPassword { password, is_generated } =
            self.source.read(user, self.client_config.is_some())?;
        let mut set: Vec<&str> = Vec::new();
        // Brokers accept only one change per user in a request.
        for (mechanism, iterations) in mechanisms {
            let change = UserChange::SetPassword {
                user: user.to_owned(),
                mechanism: *mechanism,
                password: password.clone(),
                iterations: self.iterations.unwrap_or(*iterations),
            };
            set_password(admin, change).await.map_err(|error| match set.as_slice() {
                [] => error,
                set => error.with_left_behind(format!(
                    "the password is set for {} only; repeat it with `milena user password {user}`",
                    set.join(", ")
                )),
            })?;
            set.push(mechanism.name());
        }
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
                "client_config": file.as_ref().map(|files| &files.java),
            "librdkafka_config": file.as_ref().and_then(|files| files.librdkafka.as_ref()),
            });
            return Ok(write_json(&told, out)?);
        }
        writeln!(out, "{user} {done}, for {}", set.join(" and "))?;
        if let Some(client_config::ClientFiles { java, librdkafka }) = file {
            writeln!(out, "for Java clients and Kafka's tools: {}", java.display())?;
            match librdkafka {
                Some(file) => writeln!(out, "for librdkafka and `kcat -F`: {}", file.display())?,
                None => writeln!(out, "no file for librdkafka: it would lose outer white space")?,
            }
        }
        if let Some(password) = shown {
            writeln!(out, "password: {password}\nIt is not shown again.")?;
        }
        Ok(())
    }
}

async fn set_password(admin: &Admin, change: UserChange) -> Result<(), CliError> {
    let each = await_controller(admin, admin.alter_users(&[change])).await?;
    for (user, result) in each {
        result.map_err(|refused| refused.of(format!("user {user}")))?;
    }
    Ok(())
}
