//! Errors with Confluent's codes. Clients and their tests match the first words of the messages.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::definition::{InvalidSchema, TooComplex};

/// The error codes. The first three digits are the HTTP status.
pub mod code {
    pub const BAD_REQUEST: u32 = 400;
    pub const NO_ROUTE: u32 = 404;
    pub const METHOD_NOT_ALLOWED: u32 = 405;
    pub const INCOMPATIBLE: u32 = 409;
    pub const UNPROCESSABLE: u32 = 422;
    pub const DENIED: u32 = 40301;
    pub const SUBJECT_NOT_FOUND: u32 = 40401;
    pub const VERSION_NOT_FOUND: u32 = 40402;
    pub const SCHEMA_NOT_FOUND: u32 = 40403;
    pub const SUBJECT_SOFT_DELETED: u32 = 40404;
    pub const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
    pub const VERSION_SOFT_DELETED: u32 = 40406;
    pub const VERSION_NOT_SOFT_DELETED: u32 = 40407;
    pub const NO_SUBJECT_CONFIG: u32 = 40408;
    pub const NO_SUBJECT_MODE: u32 = 40409;
    pub const INVALID_SCHEMA: u32 = 42201;
    pub const INVALID_VERSION: u32 = 42202;
    pub const INVALID_LEVEL: u32 = 42203;
    pub const INVALID_MODE: u32 = 42204;
    pub const NOT_PERMITTED: u32 = 42205;
    pub const REFERENCED: u32 = 42206;
    pub const ID_MISMATCH: u32 = 42207;
    pub const INVALID_SUBJECT: u32 = 42208;
    pub const TOO_LARGE: u32 = 42209;
    pub const STORE: u32 = 50001;
    pub const TIMEOUT: u32 = 50002;
    pub const FORWARDING: u32 = 50003;
    pub const NO_LEADER: u32 = 50004;
}

/// An operation of Kafka's ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Describe,
    Write,
    Delete,
    AlterConfigs,
}

/// An operation on a topic or, without one, on the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    pub operation: Operation,
    pub topic: Option<String>,
}

/// A rejected request. Its JSON is the body of the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    pub error_code: u32,
    pub message: String,
    /// The permission that the caller lacks, for the audit log.
    #[serde(skip)]
    pub denied: Option<Permission>,
}

impl RegistryError {
    pub fn new(error_code: u32, message: impl Into<String>) -> Self {
        Self { error_code, message: message.into(), denied: None }
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        let status = if self.error_code > 999 { self.error_code / 100 } else { self.error_code };
        u16::try_from(status).unwrap_or(500)
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Self::new(code::SUBJECT_NOT_FOUND, format!("Subject '{subject}' not found."))
    }

    pub(super) fn no_version(version: i32) -> Self {
        Self::new(code::VERSION_NOT_FOUND, format!("Version {version} not found."))
    }

    pub(super) fn invalid_schema(reason: impl Display) -> Self {
        Self::new(code::INVALID_SCHEMA, format!("Invalid schema: {reason}."))
    }

    pub(super) fn not_permitted(message: impl Into<String>) -> Self {
        Self::new(code::NOT_PERMITTED, message)
    }
}

/// Why the work on a request has ended early.
#[derive(Debug)]
pub(super) enum Stop {
    Rejected(RegistryError),
    /// It would take too long for the current thread.
    WouldBlock,
}

pub(super) type Outcome<T> = Result<T, Stop>;

impl From<RegistryError> for Stop {
    fn from(error: RegistryError) -> Self {
        Self::Rejected(error)
    }
}

impl From<InvalidSchema> for Stop {
    fn from(error: InvalidSchema) -> Self {
        RegistryError::invalid_schema(error).into()
    }
}

impl From<TooComplex> for Stop {
    fn from(error: TooComplex) -> Self {
        let message = format!(
            "Schema is too large: {error}. Simplify it, delete old versions, or use a \
             compatibility level that is not transitive."
        );
        RegistryError::new(code::TOO_LARGE, message).into()
    }
}
