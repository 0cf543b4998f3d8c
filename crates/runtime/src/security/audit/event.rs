//! An event of the audit log, and its forms as a JSON object and as an OTLP log record.

use std::fmt::{Display, Write as _};
use std::net::IpAddr;

use milena_protocol::acl::{AclOperation, AclPatternType, AclResourceType, CLUSTER_NAME};
use milena_protocol::ids::{NodeId, Timestamp};
use milena_reports::format::timestamp;
use serde::Serialize;
use serde_json::Value;

use crate::security::origin::RequestOrigin;
use crate::security::principal::Principal;
use crate::telemetry::levels::LogLevel;
use crate::telemetry::otlp::logs::lines::AUDIT_LOGGER;
use crate::telemetry::otlp::logs::record::LogRecord;

/// Longer names and values are truncated, because clients choose them.
const MAX_TEXT_BYTES: usize = 1024;
/// The same for a user name that nothing has verified.
const MAX_CLAIMED_NAME_BYTES: usize = 256;

/// An event of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    /// When it happened.
    pub at: Timestamp,
    /// The user, as `User:alice`.
    pub principal: String,
    /// The user's address.
    pub host: IpAddr,
    /// The request, if the event is about one.
    pub api: Option<String>,
    /// What happened.
    pub deed: AuditedDeed,
}

/// The subject of an audit event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditedDeed {
    /// The user was denied something.
    Denied {
        /// The operation that the user attempted on the resource.
        operation: AclOperation,
        /// The resource, as [`resource`] writes it.
        resource: String,
        /// The ACL that decided, or a note that none matched.
        rule: String,
        /// How often the same was denied since the last event about it.
        repeated: u64,
    },
    /// The user changed something.
    Changed(AuditedChange),
    /// A client failed to authenticate, as the user if it named one.
    AuthenticationFailed {
        listener: String,
        /// As in [`AuthenticationFailure`].
        mechanism: &'static str,
        /// Why it failed.
        reason: String,
        /// How often the same failed since the last event about it.
        repeated: u64,
    },
    /// Denials or failed authentications were not logged individually.
    Suppressed {
        /// Their number.
        count: u64,
    },
}

/// A failed authentication. None of the fields may contain a password or a token.
#[derive(Clone, Copy)]
pub struct AuthenticationFailure<'a> {
    /// The client's address.
    pub address: IpAddr,
    pub listener: &'a str,
    /// A SASL mechanism, an HTTP scheme or `TLS`; `unknown` if the client chose none that is valid.
    pub mechanism: &'static str,
    /// The user that the client claimed to be, if it named one.
    pub user: Option<&'a str>,
    /// Why it failed.
    pub reason: &'a dyn Display,
}

impl AuthenticationFailure<'_> {
    pub(super) fn principal(&self) -> String {
        let Some(user) = self.user else { return Principal::anonymous().to_string() };
        let (kept, rest) = user.split_at(user.floor_char_boundary(MAX_CLAIMED_NAME_BYTES));
        format!("{}{}", Principal::user(kept), if rest.is_empty() { "" } else { "…" })
    }
}

/// A change of a resource. It has no secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditedChange {
    pub resource: String,
    /// The change, in words.
    pub change: String,
}

impl AuditedChange {
    /// Creates a change, truncating long texts.
    pub fn new(resource: String, change: impl Into<String>) -> Self {
        Self { resource: shortened(resource), change: shortened(change.into()) }
    }

    pub fn of_cluster(change: impl Into<String>) -> Self {
        Self::new(resource(AclResourceType::Cluster, CLUSTER_NAME), change)
    }
}

/// Formats a resource as in ACLs: `TOPIC:LITERAL:orders`.
pub fn resource(kind: AclResourceType, name: &str) -> String {
    format!("{kind}:{}:{name}", AclPatternType::Literal)
}

/// Truncates a text to the maximum length.
pub fn shortened(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
    }
    text
}

/// A record of the audit topic.
#[derive(Serialize)]
struct TopicRecord<'a> {
    time: Option<String>,
    node: i32,
    #[serde(flatten)]
    fields: EventFields<'a>,
}

/// The fields in their order. Those that an event does not have are left out.
#[derive(Serialize)]
struct EventFields<'a> {
    event: &'static str,
    principal: &'a str,
    host: IpAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    api: Option<&'a str>,
    #[serde(flatten)]
    details: EventDetails<'a>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum EventDetails<'a> {
    Denied { operation: &'static str, resource: &'a str, rule: &'a str, repeated: u64 },
    Changed { resource: &'a str, change: &'a str },
    Failed { listener: &'a str, mechanism: &'static str, reason: &'a str, repeated: u64 },
    Suppressed { count: u64 },
}

impl AuditEvent {
    /// An event about a request.
    pub fn new(at: Timestamp, origin: RequestOrigin<'_>, deed: AuditedDeed) -> Self {
        let principal = shortened(origin.requester.principal.to_string());
        let event = Self::without_request(at, principal, origin.requester.address, deed);
        Self { api: Some(origin.api.to_string()), ..event }
    }

    pub(super) fn without_request(
        at: Timestamp,
        principal: String,
        host: IpAddr,
        deed: AuditedDeed,
    ) -> Self {
        Self { at, principal, host: host.to_canonical(), api: None, deed }
    }

    /// The event as a JSON object in one line.
    pub fn to_json(&self, node: NodeId) -> String {
        let record =
            TopicRecord { time: timestamp::write(self.at), node: node.0, fields: self.fields() };
        printable(&serde_json::to_string(&record).unwrap_or_default())
    }

    /// The event for a collector, with the current time and span. Texts are escaped, since a
    /// collector may print them as they are.
    pub(super) fn to_log_record(&self) -> LogRecord {
        let fields = self.fields();
        let is_summary = matches!(self.deed, AuditedDeed::Suppressed { .. });
        let level = if is_summary { LogLevel::Warn } else { LogLevel::Info };
        let mut record = LogRecord::new(level, AUDIT_LOGGER);
        record.set_event_name(format!("milena.audit.{}", fields.event));
        record.set_body(fields.event.to_owned());
        if let Ok(Value::Object(attributes)) = serde_json::to_value(&fields) {
            for (key, value) in attributes {
                let escaped = value.as_str().map(printable);
                record.set_attribute(key, escaped.map_or(value, Value::String));
            }
        }
        record
    }

    fn fields(&self) -> EventFields<'_> {
        let (event, details) = match &self.deed {
            AuditedDeed::Denied { operation, resource, rule, repeated } => {
                let (operation, repeated) = (operation.name(), *repeated);
                ("denied", EventDetails::Denied { operation, resource, rule, repeated })
            }
            AuditedDeed::Changed(AuditedChange { resource, change }) => {
                ("changed", EventDetails::Changed { resource, change })
            }
            AuditedDeed::AuthenticationFailed { listener, mechanism, reason, repeated } => {
                let repeated = *repeated;
                let details = EventDetails::Failed { listener, mechanism, reason, repeated };
                ("authentication_failed", details)
            }
            AuditedDeed::Suppressed { count } => {
                ("suppressed", EventDetails::Suppressed { count: *count })
            }
        };
        EventFields {
            event,
            principal: &self.principal,
            host: self.host,
            api: self.api.as_deref(),
            details,
        }
    }
}

/// Escapes all unprintable characters in a JSON text or a plain one, as in the log. JSON itself
/// requires that only below U+0020.
fn printable(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for letter in json.chars() {
        // Such characters can only be in strings, where these escapes are valid.
        if letter.is_ascii_graphic() || letter == ' ' || letter.escape_debug().len() == 1 {
            text.push(letter);
        } else {
            for unit in letter.encode_utf16(&mut [0; 2]) {
                let _ = write!(text, "\\u{unit:04x}");
            }
        }
    }
    text
}
