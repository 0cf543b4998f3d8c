//! The protection of topics from deletion, and of internal ones from settings that destroy their
//! content.

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::machine::{Controller, ControllerError};
use crate::configs::protection::{InternalContent, is_protected, is_protected_with};
use crate::configs::topic_keys::{CLEANUP_POLICY, MILENA_DELETION_PROTECTION};
use crate::metadata::image::ConfigOverrides;

fn rejection(code: ErrorCode, topic: &str, content: InternalContent, why: &str) -> ControllerError {
    let message = format!(
        "The internal topic {topic} holds {}, so {why}. To accept their loss, first run `milena \
         topic alter {topic} --set {}=false`.",
        content.description,
        MILENA_DELETION_PROTECTION.name()
    );
    ControllerError::new(code, message)
}

/// Gives an internal topic that is created by hand its cleanup policy, unless it has one.
pub(super) fn add_cleanup_policy(topic: &str, overrides: &mut ConfigOverrides) {
    let settings = InternalContent::of(topic).into_iter().flat_map(|it| it.settings);
    for (key, value) in settings.filter(|(key, _)| *key == CLEANUP_POLICY.name()) {
        overrides.entry((*key).into()).or_insert_with(|| (*value).into());
    }
}

/// Rejects a change of a protected internal topic's overrides that would destroy its content.
pub(super) fn check_settings(
    topic: &str,
    before: &ConfigOverrides,
    after: &ConfigOverrides,
) -> Result<(), ControllerError> {
    let own = |key: &str| after.get(key).map(Text::as_str);
    let Some(content) = InternalContent::of(topic) else { return Ok(()) };
    let is_broken = |(key, value): &&(&str, &str)| {
        before.get(*key) != after.get(*key) && own(key) != Some(value)
    };
    match content.settings.iter().find(is_broken) {
        Some((key, value)) if is_protected_with(topic, own(MILENA_DELETION_PROTECTION.name())) => {
            let why = format!("its {key} must be {value}");
            Err(rejection(ErrorCode::INVALID_CONFIG, topic, content, &why))
        }
        _ => Ok(()),
    }
}

impl Controller {
    /// Rejects the deletion of a protected topic.
    pub(super) fn check_unprotected(&self, topic: &str) -> Result<(), ControllerError> {
        if !is_protected(&self.image, topic) {
            return Ok(());
        }
        let code = ErrorCode::POLICY_VIOLATION;
        if let Some(content) = InternalContent::of(topic) {
            return Err(rejection(code, topic, content, "it is protected from deletion"));
        }
        let message = format!(
            "Topic {topic} is protected from deletion. To allow it, run `milena topic alter \
             {topic} --unset {}`.",
            MILENA_DELETION_PROTECTION.name()
        );
        Err(ControllerError::new(code, message))
    }

    /// Rejects more partitions for a protected internal topic, whose keys would then move.
    pub(super) fn check_partitions_may_change(&self, topic: &str) -> Result<(), ControllerError> {
        let content = InternalContent::of(topic).filter(|_| is_protected(&self.image, topic));
        let why = "its partition count is fixed";
        content.map_or(Ok(()), |it| Err(rejection(ErrorCode::POLICY_VIOLATION, topic, it, why)))
    }
}
