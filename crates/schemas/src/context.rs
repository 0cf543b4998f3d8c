//! Contexts of a registry. `:.name:subject` is a subject in the context `.name`, which has its own
//! ids and subjects; a plain subject is in the default context.

/// The name of the default context.
pub const DEFAULT: &str = ".";
/// The end of the sentence that reports two subjects whose contexts share an id.
pub(crate) const DISAGREEMENT: &str = "have different schemas with this id.";

/// Where the id in a record is looked up. The topic's own subject always comes first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contexts {
    /// The default context, and then the others.
    #[default]
    DefaultFirst,
    /// All contexts, which must agree.
    All,
    /// The context with this name, which starts with a dot.
    Only(String),
}

/// Splits a subject into its context and its name within that context.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT, subject),
    }
}

/// Returns the subject that a reference means. Unless it names a context, it is in the context of
/// the subject that has the reference.
pub fn resolve(reference: &str, referrer: &str) -> String {
    let (named, name) = split(reference);
    let context = if name.len() == reference.len() { split(referrer).0 } else { named };
    if context == DEFAULT { name.to_owned() } else { format!(":{context}:{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_stays_in_its_context_unless_it_names_one() {
        for (reference, referrer, expected) in [
            ("a", "t", "a"),
            ("a", ":.x:t", ":.x:a"),
            (":.y:a", ":.x:t", ":.y:a"),
            (":.:a", ":.x:t", "a"),
            (":a", ":t", ":a"),
        ] {
            assert_eq!(resolve(reference, referrer), expected);
        }
    }
}
