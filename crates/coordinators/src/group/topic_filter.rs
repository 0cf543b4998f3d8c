//! Which topics a client may describe. Subscriptions by regular expression match no others.

use std::fmt;
use std::sync::Arc;

/// Returns whether a client may describe a topic, according to its permissions at the time of the
/// call.
type MayDescribe = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client may describe; by default all.
#[derive(Clone, Default)]
pub struct TopicFilter(Option<Arc<MayDescribe>>);

impl TopicFilter {
    /// The topics for which `may_describe` is true.
    pub fn new(may_describe: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(may_describe)))
    }

    pub(super) fn allows(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|may_describe| may_describe(topic))
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "TopicFilter(some)" } else { "TopicFilter(all)" })
    }
}
