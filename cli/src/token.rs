//! `milena token …`: delegation tokens, which let applications authenticate as a user for a limited
//! time.

use std::io::Write;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use clap::{Args, Subcommand};
use milena_client::admin::{Admin, DelegationToken};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_reports::format::duration::format_duration;
use milena_reports::format::timestamp;
use serde_json::{Value, json};

use crate::confirmation::Confirmation;
use crate::connect::{Connect, block_on};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, write_json};
use crate::table::Table;
use crate::time::{now, span};

/// The subcommands for delegation tokens.
#[derive(Clone, Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a delegation token for yourself or for another user.
    #[command(after_help = "\
A client authenticates with SCRAM, using the token id as the user name, its secret as the
password, and the extension tokenauth=true.

Example:
  milena token create --renewer scheduler --max-lifetime 2d")]
    Create(Create),
    /// List tokens, without their secrets.
    #[command(after_help = "Example:\n  milena token list")]
    List(List),
    /// Extend the validity of a token.
    #[command(after_help = "Example:\n  milena token renew vcOhXIfQT0uF1zLcKJMdDg --for 12h")]
    Renew(Renew),
    /// Expire a token now, or shorten its validity.
    #[command(after_help = "Example:\n  milena token expire vcOhXIfQT0uF1zLcKJMdDg")]
    Expire(Expire),
}

/// The arguments of `milena token create`.
#[derive(Args, Clone, Debug)]
pub struct Create {
    /// The user that the token authenticates as. Any user other than yourself requires the
    /// CreateTokens permission.
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// An additional user that may renew the token.
    #[arg(long = "renewer", value_name = "USER")]
    renewers: Vec<String>,
    /// The maximum lifetime including renewals, such as 12h or 7d. The brokers' own limit also
    /// applies.
    #[arg(long, value_name = "SPAN", value_parser = span)]
    max_lifetime: Option<Duration>,
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena token list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Lists only the tokens that this user owns or may renew.
    #[arg(long = "owner", value_name = "USER")]
    owners: Vec<String>,
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena token renew`.
#[derive(Args, Clone, Debug)]
pub struct Renew {
    /// The token id, as shown by `milena token list`.
    token: String,
    /// How long the token stays valid from now, such as 12h. By default the brokers decide.
    #[arg(long = "for", value_name = "SPAN", value_parser = span)]
    period: Option<Duration>,
    #[command(flatten)]
    shared: Shared,
}

/// The arguments of `milena token expire`.
#[derive(Args, Clone, Debug)]
pub struct Expire {
    /// The token id, as shown by `milena token list`.
    token: String,
    /// How long the token stays valid from now, such as 15m.
    #[arg(long = "in", value_name = "SPAN", value_parser = span)]
    period: Option<Duration>,
    #[command(flatten)]
    shared: Shared,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Clone, Debug)]
struct Shared {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

const TOO_MANY: &str = "the user has 10,000 tokens, or the nodes have no memory for more; end \
                        unused ones with `milena token expire`, and see `milena cluster health`";

/// Runs a delegation token command.
pub fn run(command: TokenCommand, out: &mut impl Write) -> CliResult {
    block_on(async {
        match command {
            TokenCommand::Create(arguments) => create(&arguments, out).await,
            TokenCommand::List(arguments) => list(&arguments, out).await,
            TokenCommand::Renew(Renew { token, period, shared }) => {
                let admin = shared.admin().await?;
                let secret = find(&admin, &token).await?.secret;
                let renewed = admin.renew_token(&secret, period);
                let expires_at = await_controller(&admin, renewed).await?;
                shared.print_expiry(&token, expires_at, out)
            }
            TokenCommand::Expire(Expire { token, period, shared, confirmation }) => {
                confirmation.confirm(&shared.connect, &format!("Expire token {token}"))?;
                let admin = shared.admin().await?;
                let secret = find(&admin, &token).await?.secret;
                let expired = admin.expire_token(&secret, period);
                let expires_at = await_controller(&admin, expired).await?;
                shared.print_expiry(&token, expires_at, out)
            }
        }
    })
}

async fn create(arguments: &Create, out: &mut impl Write) -> CliResult {
    let admin = arguments.shared.admin().await?;
    let renewers: Vec<&str> = arguments.renewers.iter().map(String::as_str).collect();
    let created = admin.create_token(arguments.owner.as_deref(), &renewers, arguments.max_lifetime);
    let explained = async {
        created.await.map_err(|error| match error.code() {
            Some(ErrorCode::POLICY_VIOLATION) => CliError::Cannot(TOO_MANY.to_owned()),
            _ => error.into(),
        })
    };
    let token = await_controller(&admin, explained).await?;
    let secret = BASE64.encode(&token.secret.0);
    if arguments.shared.json {
        let mut told = token_json(&token);
        told["secret"] = json!(secret);
        return Ok(write_json(&told, out)?);
    }
    let now = now();
    writeln!(out, "token:   {}\nsecret:  {secret}\nowner:   {}", token.id, token.owner)?;
    writeln!(
        out,
        "expires: in {}; it can be renewed for {}",
        left(token.expires_at, now),
        left(token.max_at, now)
    )?;
    Ok(())
}

async fn list(arguments: &List, out: &mut impl Write) -> CliResult {
    let admin = arguments.shared.admin().await?;
    let owners: Vec<&str> = arguments.owners.iter().map(String::as_str).collect();
    let tokens = admin.tokens(&owners).await?;
    if arguments.shared.json {
        return Ok(write_json(&tokens.iter().map(token_json).collect::<Vec<_>>(), out)?);
    }
    if tokens.is_empty() {
        writeln!(
            out,
            "there are no tokens that you are authorized to see; `milena token create` creates one"
        )?;
        return Ok(());
    }
    let now = now();
    let mut table = Table::new(&["TOKEN", "OWNER", "RENEWERS", ">EXPIRES IN", ">RENEWABLE FOR"]);
    for token in &tokens {
        let renewers = token.renewers.join(", ");
        let (expires, renewable) = (left(token.expires_at, now), left(token.max_at, now));
        table.row([token.id.clone(), token.owner.clone(), renewers, expires, renewable]);
    }
    Ok(table.write("", out)?)
}

/// Finds a token by its id. Requests identify a token by its secret, which users should not have to
/// type.
async fn find(admin: &Admin, id: &str) -> CliResult<DelegationToken> {
    let found = admin.tokens(&[]).await?.into_iter().find(|token| token.id == id);
    found.ok_or_else(|| {
        CliError::Cannot(format!(
            "there is no token {id} that you are authorized to see; `milena token list` shows the \
             tokens"
        ))
    })
}

impl Shared {
    async fn admin(&self) -> CliResult<Admin> {
        self.connect.admin().await
    }

    fn print_expiry(&self, token: &str, expires_at: Timestamp, out: &mut impl Write) -> CliResult {
        if self.json {
            let told = json!({ "token": token, "expires_at": timestamp::write(expires_at) });
            return Ok(write_json(&told, out)?);
        }
        let now = now();
        if expires_at <= now {
            return Ok(writeln!(out, "{token} has expired")?);
        }
        Ok(writeln!(out, "{token} expires in {}", left(expires_at, now))?)
    }
}

/// Formats the time remaining until an instant, rounded up to seconds.
fn left(until: Timestamp, now: Timestamp) -> String {
    let millis = u64::try_from(until.0.saturating_sub(now.0)).unwrap_or_default();
    format_duration(Duration::from_secs(millis.div_ceil(1000)))
}

/// Converts a token to JSON, without its secret.
fn token_json(token: &DelegationToken) -> Value {
    json!({
        "token": token.id,
        "owner": token.owner,
        "requester": token.requester,
        "renewers": token.renewers,
        "issued_at": timestamp::write(token.issued_at),
        "expires_at": timestamp::write(token.expires_at),
        "renewable_until": timestamp::write(token.max_at),
    })
}
