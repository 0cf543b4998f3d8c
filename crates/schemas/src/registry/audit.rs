//! The words for a change in the audit log.

use serde_json::json;

use super::config::Config;
use super::request::{Change, VersionId};
use super::response::Response;
use crate::stored::document::Document;
use crate::stored::record::json_bytes;

impl Change {
    /// Describes it for the audit log, with the response if it is confirmed. Schemas, metadata and
    /// rules are left out, because they may be sensitive.
    pub fn describe(&self, response: Option<&Response>) -> String {
        let of = |scope: &str| match scope {
            "" => "the schema registry".to_owned(),
            _ => format!("subject {scope}"),
        };
        let deleted = |is_permanent| if is_permanent { "deleted permanently" } else { "deleted" };
        let change = match (self, response) {
            (Self::Register { subject, .. }, Some(Response::Schema(view))) => {
                let (version, id) = (view.version.unwrap_or(0), view.id.unwrap_or(0));
                format!("registered version {version} of subject {subject} with id {id}")
            }
            (Self::Register { subject, .. }, _) => {
                format!("registered a schema in {}", of(subject))
            }
            (Self::DeleteSubject { subject, is_permanent }, _) => {
                format!("{} {}", deleted(*is_permanent), of(subject))
            }
            (Self::DeleteVersion { subject, version, is_permanent }, _) => {
                let version = match (version, response) {
                    (VersionId::Number(number), _) | (_, Some(Response::Number(number))) => {
                        number.to_string()
                    }
                    _ => "latest".to_owned(),
                };
                format!("{} version {version} of {}", deleted(*is_permanent), of(subject))
            }
            (Self::SetConfig { scope, config }, _) => {
                let hide = |it: &Option<_>| it.as_ref().map(|_| Document::new(json!("…")));
                let shown = Config {
                    default_metadata: hide(&config.default_metadata),
                    override_metadata: hide(&config.override_metadata),
                    default_rule_set: hide(&config.default_rule_set),
                    override_rule_set: hide(&config.override_rule_set),
                    ..(**config).clone()
                };
                format!(
                    "configured {}: {}",
                    of(scope),
                    String::from_utf8_lossy(&json_bytes(&shown))
                )
            }
            (Self::DeleteConfig { scope }, _) => {
                format!("reset the configuration of {}", of(scope))
            }
            (Self::SetMode { scope, mode, .. }, _) => {
                format!("set the mode of {} to {}", of(scope), mode.name())
            }
            (Self::DeleteMode { scope }, _) => format!("reset the mode of {}", of(scope)),
            (Self::ReserveIds, _) => "reserved the ids of lost schemas".to_owned(),
        };
        if response.is_some() { change } else { format!("unconfirmed: {change}") }
    }
}
