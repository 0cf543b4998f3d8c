//! Matches subjects with topics, by their names and the topics' settings. No record is read.

use crate::context;

const CONTEXT_SETTING: &str = "confluent.schema.validation.context.name";

/// How serializers name the subject of a key or a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strategy {
    #[default]
    Topic,
    Record,
    TopicAndRecord,
}

impl Strategy {
    /// Returns the name of its class in Confluent's clients, without the package.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "TopicNameStrategy",
            Self::Record => "RecordNameStrategy",
            Self::TopicAndRecord => "TopicRecordNameStrategy",
        }
    }

    fn from_class(class: &str) -> Self {
        let name = class.rsplit('.').next().unwrap_or(class);
        let mut others = [Self::Record, Self::TopicAndRecord].into_iter();
        others.find(|it| it.name().eq_ignore_ascii_case(name)).unwrap_or_default()
    }
}

/// What a topic's settings say about its keys or its values.
#[derive(Clone, Copy, Debug)]
pub struct TopicPart<'a> {
    pub topic: &'a str,
    /// `key` or `value`.
    pub part: &'static str,
    /// `None` if the topic does not set one.
    pub strategy: Option<Strategy>,
    level: &'static str,
    /// The context of the validation, without its dot; `None` if the topic names none.
    context: Option<&'a str>,
}

impl<'a> TopicPart<'a> {
    /// Returns the key and the value of a topic, whose settings `setting` looks up by name.
    pub fn both(topic: &'a str, setting: &dyn Fn(&str) -> Option<&'a str>) -> [Self; 2] {
        let context = setting(CONTEXT_SETTING).map(|name| name.trim_matches(':'));
        let context = context.filter(|name| !["", "default"].contains(name));
        let context = context.map(|name| name.trim_start_matches('.'));
        ["key", "value"].map(|part| {
            let setting = |vendor, name| setting(&format!("{vendor}.{part}.{name}")).map(str::trim);
            let is_set = |vendor, value| {
                setting(vendor, "schema.validation")
                    .is_some_and(|it| it.eq_ignore_ascii_case(value))
            };
            let level = if is_set("milena", "full") {
                "full"
            } else if is_set("milena", "id") || is_set("confluent", "true") {
                "id"
            } else {
                "none"
            };
            let strategy = setting("confluent", "subject.name.strategy").map(Strategy::from_class);
            Self { topic, part, strategy, level, context }
        })
    }

    /// Returns whether a strategy can yield the subject for this part, in any context.
    pub fn matches(&self, strategy: Strategy, subject: &str) -> bool {
        let name = context::split(subject).1;
        let suffix = name.strip_prefix(self.topic).and_then(|rest| rest.strip_prefix('-'));
        match strategy {
            Strategy::Topic => suffix == Some(self.part),
            Strategy::Record => is_record_name(name),
            Strategy::TopicAndRecord => suffix.is_some_and(is_record_name),
        }
    }

    /// Returns whether the broker validates the data, and not only its schema id.
    pub fn is_fully_validated(&self) -> bool {
        self.level == "full"
    }

    /// Returns whether the broker validates data against the schemas of a subject.
    pub fn validates_data(&self, subject: &str) -> bool {
        self.matches(self.strategy.unwrap_or_default(), subject)
            && self.validation(subject) == "full"
    }

    /// Returns what the broker validates against a matching subject: `none`, `id` or `full`.
    pub fn validation(&self, subject: &str) -> &'static str {
        let is_in_context =
            context::split(subject).0.trim_start_matches('.') == self.context.unwrap_or_default();
        if is_in_context { self.level } else { "none" }
    }
}

/// Returns whether a subject without a context can be the name of a record type.
pub fn is_record_name(name: &str) -> bool {
    !name.contains(['-', '/']) && !matches!(name, "key" | "value")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_strategy_has_its_subjects() {
        let subjects =
            ["t-value", ":.x:t-value", "t-key", "t-2-value", "t-a.B", "a.B", "a/b.proto"];
        let [_, value] = TopicPart::both("t", &|_| None);
        for (strategy, expected) in [
            (Strategy::Topic, &["t-value", ":.x:t-value"][..]),
            (Strategy::TopicAndRecord, &["t-a.B"]),
            (Strategy::Record, &["a.B"]),
        ] {
            let matching = subjects.into_iter().filter(|it| value.matches(strategy, it));
            assert_eq!(matching.collect::<Vec<_>>(), expected, "{strategy:?}");
        }
    }

    #[test]
    fn a_topic_validates_in_the_default_context_unless_it_names_another() {
        for (context, expected) in
            [("default", ["id", "none"]), (".", ["id", "none"]), (".x", ["none", "id"])]
        {
            let [_, value] = TopicPart::both("t", &|key| match key {
                CONTEXT_SETTING => Some(context),
                "confluent.value.schema.validation" => Some("true"),
                _ => None,
            });
            let levels = ["t-value", ":.x:t-value"].map(|subject| value.validation(subject));
            assert_eq!(levels, expected, "{context}");
        }
    }
}
