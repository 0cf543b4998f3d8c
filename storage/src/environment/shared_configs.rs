//! Lets logs with equal settings share one copy, which then stays in the CPU's cache.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::config::LogConfig;

const MAX_CONFIGS: usize = 16;

/// The newest distinct configurations of a directory's logs, newest first.
#[derive(Debug, Default)]
pub(crate) struct SharedConfigs(Mutex<Vec<Arc<LogConfig>>>);

impl SharedConfigs {
    pub(crate) fn share(&self, config: LogConfig) -> Arc<LogConfig> {
        let mut configs = self.0.lock();
        if let Some(known) = configs.iter().find(|known| ***known == config) {
            return Arc::clone(known);
        }
        let config = Arc::new(config);
        configs.truncate(MAX_CONFIGS - 1);
        configs.insert(0, Arc::clone(&config));
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_configurations_are_shared() {
        let configs = SharedConfigs::default();
        let share = |segment_ms| configs.share(LogConfig { segment_ms, ..LogConfig::default() });
        let [first, other, equal] = [1, 2, 1].map(share);
        assert!(Arc::ptr_eq(&first, &equal));
        assert_eq!(other.segment_ms, 2);
    }
}
