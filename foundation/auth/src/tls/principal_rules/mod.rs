//! `ssl.principal.mapping.rules`: maps the subject of a client certificate to a user name.
//!
//! A subject gets the name that Kafka's `SslPrincipalMapper` gives it. Rules for which that cannot
//! be guaranteed are rejected, and a subject for which it cannot be decided gets no name.

use crate::java_regex::{JavaPattern, Replacement, SyntaxError, Undecided};

/// The white space that Kafka allows around a rule.
const WHITE_SPACE: [char; 6] = [' ', '\t', '\n', '\u{b}', '\u{c}', '\r'];

/// Rules that map a certificate's subject to a user name. The first rule that matches applies.
#[derive(Clone, Debug)]
pub struct PrincipalRules {
    rules: Vec<PrincipalRule>,
    is_reserved: fn(&str) -> bool,
}

#[derive(Clone, Debug)]
enum PrincipalRule {
    /// The name is the whole subject.
    Default,
    Replace {
        pattern: Box<JavaPattern>,
        replacement: Replacement,
        case: LetterCase,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LetterCase {
    AsIs,
    Lower,
    Upper,
}

/// A rule that is malformed, or that would not map subjects as Kafka does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "DEFAULT or RULE:pattern/replacement/ with an optional L or U, separated by commas; in rule \
     {number}, {reason}"
)]
pub struct RuleError {
    number: usize,
    reason: RuleProblem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum RuleProblem {
    #[error("the syntax is invalid (write \\/ for a slash)")]
    Malformed,
    #[error("the digits after a dollar sign in the replacement do not name a group")]
    LiteralReference,
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
}

impl Default for PrincipalRules {
    fn default() -> Self {
        Self { rules: vec![PrincipalRule::Default], is_reserved: |_| false }
    }
}

impl PrincipalRules {
    /// Parses rules that are separated by commas. Without any rule, no subject gets a name.
    pub fn read(text: &str) -> Result<Self, RuleError> {
        let mut rules = Vec::new();
        let mut rest = text;
        loop {
            rest = rest.trim_start_matches(|next| next == ',' || WHITE_SPACE.contains(&next));
            if rest.is_empty() {
                return Ok(Self { rules, ..Self::default() });
            }
            let error = |reason| RuleError { number: rules.len() + 1, reason };
            let (rule, after) = PrincipalRule::parse(rest).map_err(error)?;
            rest = after.trim_start_matches(WHITE_SPACE);
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(error(RuleProblem::Malformed));
            }
            rules.push(rule);
        }
    }

    /// Withholds the names for which `is_reserved` holds, whichever subject is mapped to them.
    pub fn reserve(&mut self, is_reserved: fn(&str) -> bool) {
        self.is_reserved = is_reserved;
    }

    /// The user name for a subject. `None` if no rule matches, matching exceeds its limits, or the
    /// name is reserved; the connection must then be rejected.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.map(subject).ok()?.filter(|name| !(self.is_reserved)(name))
    }

    /// An undecided rule ends the search: a later rule could give the subject another name.
    fn map(&self, subject: &str) -> Result<Option<String>, Undecided> {
        self.rules.iter().find_map(|rule| rule.apply(subject).transpose()).transpose()
    }
}

impl PrincipalRule {
    /// Parses the rule at the start of a text, and returns the rest of the text too.
    fn parse(text: &str) -> Result<(Self, &str), RuleProblem> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let rule = text.strip_prefix("RULE:").and_then(split_at_slash);
        let (pattern, rest) = rule.ok_or(RuleProblem::Malformed)?;
        let (replacement, rest) = split_at_slash(rest).ok_or(RuleProblem::Malformed)?;
        let (case, rest) = match rest.split_at_checked(1) {
            Some(("L", rest)) => (LetterCase::Lower, rest),
            Some(("U", rest)) => (LetterCase::Upper, rest),
            _ => (LetterCase::AsIs, rest),
        };
        let pattern = Box::new(JavaPattern::compile(pattern)?);
        if has_literal_reference(replacement, pattern.group_count()) {
            return Err(RuleProblem::LiteralReference);
        }
        let replacement = pattern.replacement(replacement)?;
        Ok((Self::Replace { pattern, replacement, case }, rest))
    }

    fn apply(&self, subject: &str) -> Result<Option<String>, Undecided> {
        let Self::Replace { pattern, replacement, case } = self else {
            return Ok(Some(subject.to_owned()));
        };
        if !pattern.matches(subject)? {
            return Ok(None);
        }
        let name = pattern.replace_all(subject, replacement)?;
        Ok(Some(match case {
            LetterCase::AsIs => name,
            LetterCase::Lower => name.to_lowercase(),
            LetterCase::Upper => name.to_uppercase(),
        }))
    }
}

/// Splits a text at the first slash that is not escaped. Escapes stay in the first part.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (position, character) in text.char_indices() {
        match character {
            '/' if !is_escaped => return Some((text.get(..position)?, text.get(position + 1..)?)),
            '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}' if is_escaped => return None,
            _ => is_escaped = character == '\\' && !is_escaped,
        }
    }
    None
}

/// Whether a replacement has a `$4` without a fourth group, escaped or not. Kafka copies that text
/// into the name, so that a typing error gives all clients one identity.
fn has_literal_reference(replacement: &str, group_count: usize) -> bool {
    let is_literal = |after_dollar: &str| {
        let digits: String = after_dollar.chars().take_while(char::is_ascii_digit).collect();
        let first = digits.chars().next().and_then(|digit| digit.to_digit(10)).unwrap_or(0);
        first as usize > group_count || first > 0 && digits.parse::<i32>().is_err()
    };
    group_count > 0 && replacement.split('$').skip(1).any(is_literal)
}

#[cfg(test)]
mod tests;
