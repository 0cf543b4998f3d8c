//! The names of types, fields and symbols.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicodeRange, HirKind};

use crate::decode_failure::DecodeFailure;
use crate::names::{check_length, full_name};

// The standard library's classes also contain marks and fractions, which Java's do not.
static LETTERS: LazyLock<Vec<ClassUnicodeRange>> = LazyLock::new(|| unicode_class(r"\p{L}"));
static DIGITS: LazyLock<Vec<ClassUnicodeRange>> = LazyLock::new(|| unicode_class(r"\p{Nd}"));

/// The full name of a type, or an alias for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    full: String,
    /// Where the part after the namespace begins, in bytes.
    simple_start: usize,
}

impl Name {
    /// Qualifies a name with a namespace, unless it has a dot. The empty namespace means none.
    pub fn new(name: &str, namespace: &str) -> Result<Self, DecodeFailure> {
        let (namespace, simple) = name.rsplit_once('.').unwrap_or((namespace, name));
        let full = full_name(namespace, simple)?;
        Ok(Self { simple_start: full.len() - simple.len(), full })
    }

    pub fn full(&self) -> &str {
        &self.full
    }

    pub fn simple(&self) -> &str {
        &self.full[self.simple_start..]
    }

    pub fn namespace(&self) -> &str {
        &self.full[..self.simple_start.saturating_sub(1)]
    }
}

/// Checks a name without a namespace. `what` says in the error what it is the name of.
pub fn validate_name(name: &str, what: &str) -> Result<(), DecodeFailure> {
    check_length(name.len())?;
    if name.starts_with(is_letter) && name.chars().all(|it| is_letter(it) || is_digit(it)) {
        return Ok(());
    }
    let rule = "must start with a letter or _ and contain only letters, digits and _";
    Err(format!("the {what} {name:?} {rule}").into())
}

pub fn validate_namespace(namespace: &str) -> Result<(), DecodeFailure> {
    if namespace.is_empty() {
        return Ok(());
    }
    let mut parts = namespace.split('.');
    let outcome = parts.try_for_each(|part| validate_name(part, "namespace part"));
    outcome.map_err(|fault| fault.within(namespace))
}

fn is_letter(character: char) -> bool {
    character.is_ascii_alphabetic() || character == '_' || is_in_class(character, &LETTERS)
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit() || is_in_class(character, &DIGITS)
}

/// Java checks each UTF-16 unit by itself, so a character of two units is in no class.
fn is_in_class(character: char, class: &LazyLock<Vec<ClassUnicodeRange>>) -> bool {
    if character.is_ascii() || character.len_utf16() > 1 {
        return false;
    }
    let range = class.get(class.partition_point(|range| range.end() < character));
    range.is_some_and(|range| range.start() <= character)
}

fn unicode_class(pattern: &str) -> Vec<ClassUnicodeRange> {
    match regex_syntax::parse(pattern).map(regex_syntax::hir::Hir::into_kind) {
        Ok(HirKind::Class(Class::Unicode(class))) => class.ranges().to_vec(),
        _ => Vec::new(),
    }
}
