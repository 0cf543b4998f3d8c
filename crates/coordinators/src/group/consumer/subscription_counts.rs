//! Counts the topic names, expressions and classic protocols that the members of a group use.
//!
//! The counts are updated as members come and go, so that a member that joins a group of a thousand
//! does not cost a scan of all of them.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;

use super::member::ConsumerGroupMember;

/// The number of members for each name, expression and classic protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SubscriptionCounts {
    names: BTreeMap<Text, usize>,
    expressions: BTreeMap<Text, usize>,
    protocols: BTreeMap<Text, usize>,
    classic: usize,
    /// The size of all members' metadata in their records.
    bytes: usize,
}

impl SubscriptionCounts {
    pub(super) fn add(&mut self, member: &ConsumerGroupMember) {
        self.bytes += member.metadata_bytes();
        for name in &member.topics {
            *self.names.entry(name.clone()).or_default() += 1;
        }
        if let Some(expression) = &member.expression {
            *self.expressions.entry(expression.clone()).or_default() += 1;
        }
        if let Some(classic) = &member.classic {
            self.classic += 1;
            for protocol in &classic.protocols {
                *self.protocols.entry(protocol.name.clone()).or_default() += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, member: &ConsumerGroupMember) {
        self.bytes -= member.metadata_bytes();
        member.topics.iter().for_each(|name| forget(&mut self.names, name));
        member.expression.iter().for_each(|expression| forget(&mut self.expressions, expression));
        if let Some(classic) = &member.classic {
            self.classic -= 1;
            let names = classic.protocols.iter().map(|protocol| &protocol.name);
            names.for_each(|name| forget(&mut self.protocols, name));
        }
    }

    pub(super) fn name_count(&self) -> usize {
        self.names.len()
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    pub(super) fn is_common(&self, protocol: &str) -> bool {
        self.protocols.get(protocol).copied().unwrap_or(0) == self.classic
    }

    /// The size of all members' metadata in their records.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_expression(&self, expression: &str) -> bool {
        self.expressions.contains_key(expression)
    }

    /// The subscribed names and expressions after some members have left and one has joined.
    pub(super) fn after<'a>(
        &'a self,
        gone: &[&ConsumerGroupMember],
        come: Option<&'a ConsumerGroupMember>,
    ) -> (BTreeSet<&'a Text>, BTreeSet<&'a Text>) {
        let names = gone.iter().flat_map(|member| &member.topics);
        let expressions = gone.iter().filter_map(|member| member.expression.as_ref());
        let mut names = left(&self.names, names);
        let mut expressions = left(&self.expressions, expressions);
        names.extend(come.into_iter().flat_map(|member| &member.topics));
        expressions.extend(come.and_then(|member| member.expression.as_ref()));
        (names, expressions)
    }
}

fn forget(counts: &mut BTreeMap<Text, usize>, text: &Text) {
    let count = counts.get_mut(text).expect("the member was added before");
    *count -= 1;
    if *count == 0 {
        counts.remove(text);
    }
}

/// Returns the strings that are still in use after the members in `gone` have left.
fn left<'a, 'b>(
    counts: &'a BTreeMap<Text, usize>,
    gone: impl Iterator<Item = &'b Text>,
) -> BTreeSet<&'a Text> {
    let mut gone_counts: BTreeMap<&Text, usize> = BTreeMap::new();
    for text in gone {
        *gone_counts.entry(text).or_default() += 1;
    }
    let is_left =
        |text: &Text, count: usize| gone_counts.get(text).is_none_or(|gone| *gone < count);
    counts.iter().filter(|(text, count)| is_left(text, **count)).map(|(text, _)| text).collect()
}
