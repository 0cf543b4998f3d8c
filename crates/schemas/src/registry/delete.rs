//! Deletes versions and subjects. A soft delete hides them, and a hard delete removes the records.

use super::batch::Batch;
use super::error::{RegistryError, code};
use super::request::VersionId;
use super::response::Response;
use super::state::Registry;
use super::version::Version;
use crate::stored::record::{CONFIG, DELETE_SUBJECT, MODE, SubjectDeletion, json_bytes, key_bytes};

impl Registry {
    pub(super) fn delete_subject(
        &self,
        subject: &str,
        is_permanent: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Response, RegistryError> {
        let mut numbers = self.all_numbers(subject)?;
        self.writable_mode(subject)?;
        let live = || self.versions(subject).filter(|version| !version.is_deleted);
        let is_live =
            live().next().is_some() || self.damaged_versions(subject).any(|it| it.1.may_be_live);
        if is_permanent && is_live {
            let message = format!(
                "Subject '{subject}' was not deleted first before being permanently deleted"
            );
            return Err(RegistryError::new(code::SUBJECT_NOT_SOFT_DELETED, message));
        }
        if !is_permanent && !is_live {
            let message = format!(
                "Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
            );
            return Err(RegistryError::new(code::SUBJECT_SOFT_DELETED, message));
        }
        for version in self.versions(subject) {
            self.check_unreferenced(version, is_permanent, Some(subject))?;
        }
        if is_permanent {
            batch.delete_versions(subject, &numbers)?;
            self.delete_settings(subject, batch);
        } else {
            let version = self.last_number(subject);
            let deletion = SubjectDeletion { subject: subject.to_owned(), version };
            batch.put(key_bytes(DELETE_SUBJECT, subject, None), json_bytes(&deletion));
            numbers = live().map(|version| version.number).collect();
        }
        Ok(Response::Numbers(numbers))
    }

    pub(super) fn delete_version(
        &self,
        (subject, version): (&str, VersionId),
        is_permanent: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Response, RegistryError> {
        let numbers = self.all_numbers(subject)?;
        self.writable_mode(subject)?;
        let number = match version {
            VersionId::Number(number) => number,
            VersionId::Latest if is_permanent => self.last_number(subject),
            VersionId::Latest => {
                self.latest(subject)?.ok_or_else(|| RegistryError::no_subject(subject))?.number
            }
        };
        if !numbers.contains(&number) {
            return Err(RegistryError::no_version(number));
        }
        // A damaged version has nothing to keep, so any delete removes it.
        if let Some(version) = self.version(subject, number) {
            check_deletion_order(version, is_permanent)?;
            self.check_unreferenced(version, is_permanent, None)?;
            if !is_permanent {
                batch.put_version(&Version { is_deleted: true, ..(**version).clone() })?;
                return Ok(Response::Number(number));
            }
        }
        batch.delete_versions(subject, &[number])?;
        if numbers.len() == 1 {
            self.delete_settings(subject, batch);
        }
        Ok(Response::Number(number))
    }

    /// Returns a subject's version numbers in order, including the deleted and the damaged ones.
    fn all_numbers(&self, subject: &str) -> Result<Vec<i32>, RegistryError> {
        let damaged = self.damaged_versions(subject).map(|(number, _)| number);
        let mut all: Vec<i32> = self.versions(subject).map(|it| it.number).chain(damaged).collect();
        all.sort();
        if all.is_empty() { Err(RegistryError::no_subject(subject)) } else { Ok(all) }
    }

    /// A soft-deleted schema is still parsed, so its references may only be soft-deleted too.
    /// `deleted_subject` goes at the same time.
    fn check_unreferenced(
        &self,
        version: &Version,
        is_permanent: bool,
        deleted_subject: Option<&str>,
    ) -> Result<(), RegistryError> {
        let mut staying =
            self.referrers(version).filter(|it| Some(&*it.subject) != deleted_subject);
        if !staying.any(|referrer| is_permanent || !referrer.is_deleted) {
            return Ok(());
        }
        let (subject, number) = version.key();
        let message = format!(
            "One or more references exist to the schema \
             {{magic=1,keytype=SCHEMA,subject={subject},version={number}}}."
        );
        Err(RegistryError::new(code::REFERENCED, message))
    }

    fn delete_settings(&self, subject: &str, batch: &mut Batch<'_>) {
        if self.own_config(subject).is_some() {
            batch.delete(key_bytes(CONFIG, subject, None));
        }
        if self.own_mode(subject).is_some() {
            batch.delete(key_bytes(MODE, subject, None));
        }
    }
}

fn check_deletion_order(version: &Version, is_permanent: bool) -> Result<(), RegistryError> {
    let (error_code, problem) = match (is_permanent, version.is_deleted) {
        (true, false) => (
            code::VERSION_NOT_SOFT_DELETED,
            "was not deleted first before being permanently deleted",
        ),
        (false, true) => (
            code::VERSION_SOFT_DELETED,
            "was soft deleted. Set permanent=true to delete permanently",
        ),
        _ => return Ok(()),
    };
    let (subject, number) = version.key();
    Err(RegistryError::new(error_code, format!("Subject '{subject}' Version {number} {problem}")))
}
