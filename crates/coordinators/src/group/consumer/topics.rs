//! Resolves subscriptions to topics, and detects changes of these topics.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::pattern::{PatternError, StepBudget};
use milena_protocol::codec::Text;
use milena_protocol::ids::Uuid;

use super::expression;
use super::group::ResolvedExpression;
use super::member::ConsumerGroupMember;
use crate::group::topic_filter::TopicFilter;

/// The visible topics whose names match an expression.
///
/// # Errors
/// The reason if the expression is invalid or too complex for these topics.
pub(super) fn matching(
    expression: &str,
    topics: &MetadataImage,
    visible: &TopicFilter,
) -> Result<BTreeSet<Text>, PatternError> {
    let mut budget = StepBudget::for_all_names();
    let pattern = expression::compile(expression, &mut budget)?;
    let mut matcher = pattern.matcher(budget);
    let mut matching = BTreeSet::new();
    for name in topics.topics().map(|topic| topic.name()) {
        if matcher.is_match(name)? && visible.allows(name) {
            matching.insert(name.clone());
        }
    }
    Ok(matching)
}

/// The topic names that a member subscribes to, including those that match its expression.
pub(super) fn names<'a>(
    member: &'a ConsumerGroupMember,
    expressions: &'a BTreeMap<Text, ResolvedExpression>,
) -> impl Iterator<Item = &'a Text> {
    let expression = member.expression.as_ref().and_then(|it| expressions.get(it));
    member.topics.iter().chain(expression.into_iter().flat_map(|it| &it.topics))
}

pub(super) fn subscribed(
    member: &ConsumerGroupMember,
    expressions: &BTreeMap<Text, ResolvedExpression>,
    topics: &MetadataImage,
) -> BTreeSet<Uuid> {
    let id = |name: &Text| topics.topic(name).map(|topic| topic.id());
    names(member, expressions).filter_map(id).collect()
}
