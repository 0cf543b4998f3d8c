//! Reports the rules of a schema that validation does not enforce.

use super::model::{Ignored, JsonSchema, ROOT};
use super::pattern::Unchecked;
use crate::json::abbreviate;
use crate::language::{MAX_WARNINGS, SchemaWarning};

const ADD_PATTERN: &str = "Add a \"pattern\" where the broker must check the form.";

impl JsonSchema {
    /// Returns at most one more than [`MAX_WARNINGS`], the most serious first.
    pub fn warnings(&self) -> Vec<SchemaWarning> {
        let nodes = || self.nodes.iter().enumerate();
        let patterns = nodes().flat_map(|(id, node)| {
            let of_names = node.object.iter().flat_map(|rules| &rules.patterns).map(|it| it.0);
            node.pattern.into_iter().chain(of_names).filter_map(move |pattern| {
                let cause = self.patterns.automaton(pattern).err()?;
                Some((id, describe_pattern(self.patterns.text(pattern), cause)))
            })
        });
        let is_wrapped = self.nodes.len() == 1 && self.document().root().member("schema").is_some();
        let wrapped = is_wrapped.then(|| {
            let problem = "\"schema\" is not a keyword, so its content is not enforced.";
            (ROOT, (problem.to_owned(), "If this is a request's body, register only that content."))
        });
        let keywords = self.ignored.iter().map(|(id, it)| (*id, describe_ignored(it)));
        let format = nodes().find(|it| it.1.annotations.format.is_some()).map(|(id, _)| {
            let problem = "\"format\" is not enforced, here or elsewhere.".to_owned();
            (id, (problem, ADD_PATTERN))
        });
        let all = patterns.chain(wrapped).chain(keywords).chain(format).take(MAX_WARNINGS + 1);
        all.map(|(id, (problem, remedy))| SchemaWarning {
            path: self.path(id),
            problem,
            remedy: remedy.to_owned(),
        })
        .collect()
    }
}

fn describe_pattern(text: &str, cause: Unchecked) -> (String, &'static str) {
    let (cause, remedy) = match cause {
        Unchecked::Unsupported => (
            "has look-around, a back reference, a flag or other unsupported syntax",
            "Combine plain patterns with \"allOf\" and \"not\".",
        ),
        Unchecked::Invalid => ("cannot be parsed", "Use the syntax of ECMA-262."),
        Unchecked::TooLarge => (
            "exceeds the size limit, alone or with the other patterns",
            "Use \"maxLength\" instead of large counts, and \"enum\" for lists.",
        ),
    };
    (format!("The pattern {:?} is not enforced, because it {cause}.", abbreviate(text)), remedy)
}

fn describe_ignored(ignored: &Ignored) -> (String, &'static str) {
    match ignored {
        Ignored::OtherDraft { keyword, draft } => (
            format!("{keyword:?} is not enforced, because draft {draft} lacks it."),
            "Set \"$schema\" to a draft that has it.",
        ),
        Ignored::BesideReference { keyword, draft } => (
            format!("{keyword:?} is not enforced beside \"$ref\" in draft {draft}."),
            "Move the \"$ref\" into an \"allOf\".",
        ),
        Ignored::UnknownDraft { draft } => (
            format!("\"$schema\" is unknown, so the rules of draft {draft} apply."),
            "Use the URI of draft 4, 6, 7, 2019-09 or 2020-12.",
        ),
        Ignored::Content => (
            "The encoding and the media type of the content are not enforced.".to_owned(),
            ADD_PATTERN,
        ),
        Ignored::MetaSchema => (
            "The rules of the referenced meta-schema are not enforced.".to_owned(),
            "Register the meta-schema, and add it as a reference.",
        ),
    }
}
