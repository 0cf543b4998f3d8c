//! Says in words how a topic uses a subject, as far as the caller may see its settings.

use milena_broker::access::{AclOperation, AclResource};
use milena_cluster::metadata::image::{ConfigResource, MetadataImage};
use milena_schemas::usage::{self, Strategy};

use crate::context::request_context::HttpRequestContext;

/// The keys or the values of a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicPart<'a> {
    pub topic: &'a str,
    /// `key` or `value`.
    pub part: &'static str,
    /// The defaults, unless the caller may see the topic's settings.
    pub settings: usage::TopicPart<'a>,
    is_visible: bool,
}

impl<'a> TopicPart<'a> {
    /// Returns the key and the value of a topic.
    pub fn of(context: &HttpRequestContext, image: &'a MetadataImage, topic: &'a str) -> [Self; 2] {
        let is_visible = context.may(AclOperation::DescribeConfigs, AclResource::Topic(topic));
        let parts = usage::TopicPart::both(topic, &|key| {
            let value = image.config_entry(ConfigResource::TOPIC, topic, key);
            value.filter(|_| is_visible)
        });
        parts.map(|settings| Self::new(settings, is_visible))
    }

    fn new(settings: usage::TopicPart<'a>, is_visible: bool) -> Self {
        Self { topic: settings.topic, part: settings.part, settings, is_visible }
    }

    /// Says what the broker validates against a subject for which there is a [`Self::reason`].
    pub fn validation(&self, subject: &str) -> &'static str {
        match self.settings.validation(subject) {
            _ if !self.is_visible => "Unknown",
            "full" => "Id and data",
            "id" => "Id",
            _ => "None",
        }
    }

    /// Returns why a subject has the schemas of this part, if it has.
    pub fn reason(&self, subject: &str) -> Option<&'static str> {
        let strategy = self.settings.strategy.unwrap_or_default();
        if self.settings.matches(strategy, subject) {
            return Some(match strategy {
                Strategy::Topic => "The subject is named after the topic (`TopicNameStrategy`).",
                Strategy::TopicAndRecord => {
                    "The topic sets `TopicRecordNameStrategy`, and the name starts with its own."
                }
                Strategy::Record => {
                    "Possibly: the topic sets `RecordNameStrategy`, which admits any record type."
                }
            });
        }
        let has_namespace = subject.rsplit('-').next().is_some_and(|record| record.contains('.'));
        let is_probable = self.settings.strategy.is_none()
            && self.part == "value"
            && has_namespace
            && self.settings.matches(Strategy::TopicAndRecord, subject);
        is_probable
            .then_some("Probably: the name has the form that `TopicRecordNameStrategy` gives.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_belongs_to_the_topics_whose_strategy_gives_its_name() {
        let subjects = ["a-value", ":.x:a-value", "a-key", "a-b-value", "a-shop.Order", "Order"];
        for (strategy, expected) in [
            (None, &["a-value", ":.x:a-value", "a-shop.Order"][..]),
            (Some(Strategy::Topic), &["a-value", ":.x:a-value"]),
            (Some(Strategy::TopicAndRecord), &["a-shop.Order"]),
            (Some(Strategy::Record), &["Order"]),
        ] {
            let [_, mut settings] = usage::TopicPart::both("a", &|_| None);
            settings.strategy = strategy;
            let part = TopicPart::new(settings, true);
            let used: Vec<_> =
                subjects.into_iter().filter(|it| part.reason(it).is_some()).collect();
            assert_eq!(used, expected, "{strategy:?}");
        }
    }
}
