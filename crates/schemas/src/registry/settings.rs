//! Reads and changes configurations and modes.

use super::access::topic_of;
use super::batch::Batch;
use super::config::{Config, Mode, ModeValue};
use super::error::{RegistryError, code};
use super::matching::{check_documents, check_size};
use super::register::check_scope;
use super::response::Response;
use super::state::{Registry, is_in_scope};
use crate::stored::record::{CONFIG, MODE, json_bytes, key_bytes};

type Responded = Result<Response, RegistryError>;

impl Registry {
    pub(super) fn read_config(&self, scope: &str, inherits: bool) -> Responded {
        let effective = self.config(scope);
        let config = match self.own_config(scope) {
            _ if inherits || scope.is_empty() => effective,
            // Clients expect a level in every response.
            Some(own) => Config { compatibility_level: Some(effective.level()), ..own.clone() },
            None => {
                let message = format!(
                    "Subject '{scope}' does not have subject-level compatibility configured"
                );
                return Err(RegistryError::new(code::NO_SUBJECT_CONFIG, message));
            }
        };
        Ok(Response::Config(Box::new(config)))
    }

    pub(super) fn read_mode(&self, scope: &str, inherits: bool) -> Responded {
        if inherits || scope.is_empty() {
            return Ok(Response::Mode(self.mode(scope)));
        }
        self.own_mode(scope).map(Response::Mode).ok_or_else(|| {
            let message = format!("Subject '{scope}' does not have subject-level mode configured");
            RegistryError::new(code::NO_SUBJECT_MODE, message)
        })
    }

    pub(super) fn set_config(&self, scope: &str, new: &Config, batch: &mut Batch<'_>) -> Responded {
        check_scope(scope)?;
        check_config(scope, new)?;
        self.writable_mode(scope)?;
        let old = self.own_config(scope);
        let merged = old.into_iter().fold(new.clone(), Config::or);
        if merged != old.cloned().unwrap_or_default() {
            let value = json_bytes(&merged);
            check_size(value.len())?;
            batch.put(key_bytes(CONFIG, scope, None), value);
        }
        Ok(Response::ConfigChange(Box::new(new.clone())))
    }

    /// Returns the former settings.
    pub(super) fn delete_config(&self, scope: &str, batch: &mut Batch<'_>) -> Responded {
        let former =
            self.read_config(scope, false).map_err(|_| RegistryError::no_subject(scope))?;
        self.writable_mode(scope)?;
        if self.own_config(scope).is_some() {
            batch.delete(key_bytes(CONFIG, scope, None));
        }
        Ok(former)
    }

    pub(super) fn set_mode(
        &self,
        scope: &str,
        (mode, is_forced): (Mode, bool),
        batch: &mut Batch<'_>,
    ) -> Responded {
        check_scope(scope)?;
        let has_subjects =
            || self.versions.iter().any(|it| !it.is_deleted && is_in_scope(&it.subject, scope));
        if mode == Mode::Import && self.mode(scope) != mode && !is_forced && has_subjects() {
            let message = "Cannot import since found existing subjects. Use force=true.";
            return Err(RegistryError::not_permitted(message));
        }
        if self.own_mode(scope) != Some(mode) {
            batch.put(key_bytes(MODE, scope, None), json_bytes(&ModeValue { mode }));
        }
        Ok(Response::Mode(mode))
    }

    /// Returns the former mode.
    pub(super) fn delete_mode(&self, scope: &str, batch: &mut Batch<'_>) -> Responded {
        let former = self.read_mode(scope, false).map_err(|_| RegistryError::no_subject(scope))?;
        if self.own_mode(scope).is_some() {
            batch.delete(key_bytes(MODE, scope, None));
        }
        Ok(former)
    }
}

fn check_config(scope: &str, config: &Config) -> Result<(), RegistryError> {
    if let Some(alias) = config.alias.as_deref().filter(|alias| !alias.is_empty()) {
        check_scope(alias)?;
        if topic_of(scope).and(topic_of(alias)).is_none() {
            let message = "Only a subject can have an alias, which must be a subject.";
            return Err(RegistryError::new(code::INVALID_SUBJECT, message));
        }
    }
    let is_policy =
        |name: &str| ["STRICT", "LENIENT"].iter().any(|it| it.eq_ignore_ascii_case(name));
    if !config.compatibility_policy.as_deref().is_none_or(is_policy) {
        let message = "Invalid compatibility policy. Valid values are STRICT and LENIENT.";
        return Err(RegistryError::new(code::INVALID_LEVEL, message));
    }
    check_documents(
        &[&config.default_metadata, &config.override_metadata],
        &[&config.default_rule_set, &config.override_rule_set],
    )
}
