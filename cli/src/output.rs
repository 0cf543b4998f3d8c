//! Command output: tables for people, JSON for scripts, and errors that suggest a next step.

use std::fmt;
use std::io::{self, Write};

use milena_admin::OperationError;
use milena_admin::brokers::format_broker_error;
use milena_admin::reassignment::MigrationError;
use milena_client::ClientError;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::denial;

pub use milena_reports::format::counts::{counted, format_count};
pub use milena_reports::format::size::format_bytes;

pub type CliResult<T = ()> = Result<T, CliError>;

/// Why a command failed.
#[derive(Debug)]
pub enum CliError {
    /// None of the bootstrap brokers can be reached.
    NoBroker(ClientError),
    /// A broker did not respond, or rejected a request.
    Client(ClientError),
    /// An I/O error on standard input, standard output or a file.
    Io(io::Error),
    /// Invalid arguments.
    Usage(String),
    /// The command is not possible in the current state. Says why and what to do.
    Cannot(String),
    /// Another client was first: a condition of the command does not hold, and nothing changed.
    Conflict(String),
    /// Part of the command failed. The errors have already been printed.
    PartialFailure,
    /// The command failed and left state behind that the user must know about.
    LeftBehind(Box<Self>, String),
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

impl From<MigrationError> for CliError {
    fn from(error: MigrationError) -> Self {
        match error {
            MigrationError::Client(error) => Self::Client(error),
            MigrationError::Cannot(text) => Self::Cannot(text),
            MigrationError::LeftBehind(error, left) => Self::from(*error).with_left_behind(left),
        }
    }
}

impl From<OperationError> for CliError {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Client(error) => Self::Client(error),
            OperationError::NotFound(text)
            | OperationError::Invalid(text)
            | OperationError::Conflict(text) => Self::Cannot(text),
            OperationError::Incomplete(error, done) => Self::Client(error).with_left_behind(done),
        }
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl CliError {
    /// Converts the error of the first connection.
    pub(super) fn of_first_connection(error: ClientError) -> Self {
        match error {
            ClientError::Unreachable { .. } => Self::NoBroker(error),
            error => Self::Client(error),
        }
    }

    /// Returns whether the reader closed the output, which is not a failure.
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Adds a description of what the command left behind.
    #[must_use]
    pub fn with_left_behind(self, left: String) -> Self {
        Self::LeftBehind(Box::new(self), left)
    }

    /// Adds the next step to a command that is not possible in the current state.
    #[must_use]
    pub fn with_next_step(self, step: &str) -> Self {
        match self {
            Self::Cannot(text) => Self::Cannot(format!("{text}; {step}")),
            other => other,
        }
    }

    /// Names the permission that the request needs, if it was denied.
    #[must_use]
    pub fn with_permission(self, permission: &str) -> Self {
        match &self {
            Self::Client(error @ ClientError::Refused { refused, .. })
                if denial::is_denial(refused.code) =>
            {
                let step = denial::step_for_target(refused);
                let step = step.unwrap_or_else(|| denial::step_for(permission));
                Self::Cannot(format!("{error}\n        {step}"))
            }
            _ => self,
        }
    }

    /// Returns whether the error has already been printed.
    pub fn is_reported(&self) -> bool {
        matches!(self, Self::PartialFailure)
    }

    /// Returns the exit code: 2 for invalid arguments, as for parse errors, 3 for a conflict,
    /// otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Conflict(_) => 3,
            _ => 1,
        }
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoBroker(error) if error.is_tls_failure() => fmt::Display::fmt(error, f),
            Self::NoBroker(error) if error.to_string().contains(" was lost: ") => write!(
                f,
                "{error}\n        if so, its log has the reason, such as max.connections.per.ip; \
                 specify another with --bootstrap HOST:PORT"
            ),
            Self::NoBroker(error) => write!(
                f,
                "{error}\n        run `milena` to start one here, or specify another with \
                 --bootstrap HOST:PORT"
            ),
            Self::Client(error) => {
                f.write_str(&format_broker_error(error))?;
                match next_step(error) {
                    Some(step) => write!(f, "\n        {step}"),
                    None => Ok(()),
                }
            }
            Self::Io(error) => fmt::Display::fmt(error, f),
            Self::Usage(text) | Self::Cannot(text) | Self::Conflict(text) => f.write_str(text),
            Self::PartialFailure => f.write_str("some parts failed"),
            Self::LeftBehind(error, left) => write!(f, "{error}\n        {left}"),
        }
    }
}

impl std::error::Error for CliError {}

/// Prints a line to standard error. The command continues if that is closed.
pub fn print_stderr(line: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Prints a failure and the next step to standard error, while the command continues.
pub fn print_failure(what: impl fmt::Display) {
    print_stderr(format_args!("milena: {what}"));
}

/// Reports the brokers that did not respond, and fails if there are any. `missing` describes what
/// the output lacks.
pub fn ensure_complete(failures: &[(NodeId, String)], missing: &str) -> CliResult {
    for (node_id, why) in failures {
        print_failure(format_args!("broker {node_id} does not respond, so {missing}: {why}"));
    }
    if failures.is_empty() { Ok(()) } else { Err(CliError::PartialFailure) }
}

/// What to do if the cluster does not work as expected.
const LOOK_AT_HEALTH: &str =
    "`milena cluster health` shows what is wrong; --bootstrap HOST:PORT connects to another broker";

/// What to do if SCRAM has rejected a password.
const OUTDATED_PASSWORD: &str = "if the password has changed, the client's file still has the old \
    one; correct it, or let an administrator run `milena user password USER --client-config`";

/// Returns the suggested next step for an error.
fn next_step(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Unreachable { .. }
        | ClientError::Disconnected { .. }
        | ClientError::TimedOut { .. }
        | ClientError::GaveUp { .. } => Some(LOOK_AT_HEALTH.to_owned()),
        ClientError::Refused { refused, .. }
            if refused.code == ErrorCode::SASL_AUTHENTICATION_FAILED
                && refused
                    .message
                    .as_ref()
                    .is_some_and(|it| it.contains("invalid credentials")) =>
        {
            Some(OUTDATED_PASSWORD.to_owned())
        }
        _ => denial::next_step_after(error).or_else(|| next_step_of(error.code()?)),
    }
}

/// Returns the suggested next step for an error code.
pub fn next_step_of(code: ErrorCode) -> Option<String> {
    denial::next_step(code).or_else(|| general_step(code).map(str::to_owned))
}

/// Returns the next step that is the same for every command.
fn general_step(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Some("`milena topic list` shows the existing topics, `milena topic create` creates one")
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => {
            Some("use --if-not-exists to ignore existing topics; `milena topic describe` shows it")
        }
        ErrorCode::INVALID_CONFIG => {
            Some("`milena config explain KEY` shows the description and the valid values of a key")
        }
        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => Some("`milena txn list` shows the existing ones"),
        ErrorCode::GROUP_ID_NOT_FOUND => Some("`milena group list` shows the existing ones"),
        ErrorCode::NON_EMPTY_GROUP => {
            Some("stop the group's consumers first; `milena group describe` shows them")
        }
        ErrorCode::OFFSET_OUT_OF_RANGE => {
            Some("`milena topic describe` shows the first and the end offset of each partition")
        }
        ErrorCode::INVALID_REPLICATION_FACTOR => Some(
            "`milena cluster info` shows the live brokers: start more, or use a lower replication \
             factor",
        ),
        ErrorCode::INVALID_UPDATE_VERSION => {
            Some("`milena cluster features` shows the levels and what the brokers support")
        }
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => Some(
            "set delegation.token.secret.key, to the same value on all nodes; with --secure, \
             `milena cluster health` names the nodes that have lost the key",
        ),
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => Some(
            "authenticate as a user, not as a node, anonymously or with another token; --owner \
             specifies another user",
        ),
        ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => {
            Some("only its owner and renewers can do that, and administrators can expire it")
        }
        ErrorCode::SECURITY_DISABLED => Some(
            "set authorizer.class.name and super.users on all nodes; see `milena config explain \
             authorizer.class.name`",
        ),
        // No majority of controllers, too few replicas, or no space.
        ErrorCode::NOT_CONTROLLER
        | ErrorCode::BROKER_NOT_AVAILABLE
        | ErrorCode::LEADER_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::KAFKA_STORAGE_ERROR => Some(LOOK_AT_HEALTH),
        _ => None,
    }
}

/// Prints a value as JSON.
pub fn write_json(value: &impl Serialize, out: &mut impl Write) -> io::Result<()> {
    serde_json::to_writer_pretty(&mut *out, value)?;
    writeln!(out)
}

/// Builds a JSON object. `collect` would compile another sort for each kind of iterator.
pub fn json_object(fields: impl IntoIterator<Item = (impl ToString, Value)>) -> Map<String, Value> {
    let mut object = Map::new();
    object.extend(fields.into_iter().map(|(name, value)| (name.to_string(), value)));
    object
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use milena_client::Refused;
    use milena_protocol::api::ApiKey;

    use super::*;

    /// Timeouts, such as when the quorum has no majority, point the user to `milena cluster
    /// health`.
    #[test]
    fn what_never_came_points_to_the_health() {
        let after = Duration::from_secs(30);
        let address = "127.0.0.1:9092".to_owned();
        let silent = ClientError::TimedOut { address, api: ApiKey::CreateTopics, after };
        let refused = Refused { code: ErrorCode::NOT_CONTROLLER, message: None };
        for error in [silent, refused.of("topic t")] {
            let told = CliError::from(error).to_string();
            assert!(told.contains("\n        `milena cluster health`"), "{told}");
        }
    }
}
