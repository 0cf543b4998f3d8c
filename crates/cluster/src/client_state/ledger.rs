//! Decides who may add to one kind of client state.
//!
//! Kafka's formats do not store who made an entry, so the ledger counts the growth that it has
//! admitted. When state goes away, every origin is relieved in proportion. The last quarter of the
//! kind's limit, and of that for all kinds, is kept for origins that have caused little. A node
//! that finds itself above a limit, as after a start with less memory, lets these add as much.

use std::collections::BTreeMap;

/// The ledger forgets the smallest origin beyond this number.
const MAX_ORIGINS: usize = 256;
/// An origin that has caused more than one such part of the limit may not use the last quarter.
const SMALL_PARTS: usize = 32;

/// How much of a limit is in use.
#[derive(Clone, Copy, Debug)]
pub struct StateLevel {
    pub used_bytes: usize,
    pub limit_bytes: usize,
}

impl StateLevel {
    fn plus(self, bytes: usize) -> Self {
        Self { used_bytes: self.used_bytes.saturating_add(bytes), ..self }
    }

    /// Whether the last quarter of the limit is reached.
    pub fn is_tight(self) -> bool {
        self.used_bytes >= self.limit_bytes / 4 * 3
    }

    pub fn is_exceeded(self) -> bool {
        self.used_bytes > self.limit_bytes
    }

    /// Whether rejections are near enough for a warning.
    pub fn needs_warning(self) -> bool {
        self.used_bytes >= self.limit_bytes / 8 * 5
    }
}

/// Why growth is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The rest is kept for other origins.
    OwnGrowth,
    /// Not even a small origin has room, in this kind's limit or in that for all kinds.
    Limit,
    /// The rest of the memory for all kinds is kept for other origins.
    OtherKinds,
}

/// The bytes that each origin has caused.
#[derive(Debug, Default)]
pub struct GrowthLedger {
    caused: BTreeMap<String, usize>,
    /// The sum of `caused`.
    total_bytes: usize,
    /// The least that this kind has used since the node was found above a limit.
    excess_base_bytes: Option<usize>,
}

impl GrowthLedger {
    /// Counts `bytes` of growth for `origin`, if it may have them. `all` is the level of all kinds.
    ///
    /// # Errors
    /// When it may not; nothing is counted then.
    pub fn admit(
        &mut self,
        level: StateLevel,
        all: StateLevel,
        origin: &str,
        bytes: usize,
    ) -> Result<(), Shortage> {
        self.follow(level);
        let base = self.excess_base_bytes.unwrap_or(usize::MAX).min(level.used_bytes);
        self.excess_base_bytes = (level.is_exceeded() || all.is_exceeded()).then_some(base);
        let (after, all) = (level.plus(bytes), all.plus(bytes));
        let caused = self.caused.get(origin).map_or(bytes, |it| it.saturating_add(bytes));
        let is_large = caused > level.limit_bytes / SMALL_PARTS;
        if is_large && after.is_tight() {
            return Err(Shortage::OwnGrowth);
        }
        if is_large && all.is_tight() {
            return Err(Shortage::OtherKinds);
        }
        let has_room = match self.excess_base_bytes {
            Some(base) => after.used_bytes - base <= level.limit_bytes / 4,
            None => !after.is_exceeded() && !all.is_exceeded(),
        };
        if !has_room {
            return Err(Shortage::Limit);
        }
        self.caused.insert(origin.to_owned(), caused);
        self.total_bytes += bytes;
        if self.caused.len() > MAX_ORIGINS {
            self.forget_smallest(origin);
        }
        Ok(())
    }

    /// The origin that has caused most, unless that is little.
    pub fn largest(&self, level: StateLevel) -> Option<&str> {
        let (origin, bytes) = self.caused.iter().max_by_key(|(_, bytes)| **bytes)?;
        (*bytes >= level.limit_bytes / SMALL_PARTS / 2).then_some(origin)
    }

    /// Relieves all origins if state has gone. The margin covers growth that is not measured yet.
    fn follow(&mut self, level: StateLevel) {
        if self.total_bytes <= level.used_bytes.saturating_add(level.limit_bytes / SMALL_PARTS) {
            return;
        }
        let (used, total) = (level.used_bytes as u128, self.total_bytes as u128);
        self.caused.retain(|_, bytes| {
            *bytes = usize::try_from(*bytes as u128 * used / total).unwrap_or(*bytes);
            *bytes > 0
        });
        self.total_bytes = self.caused.values().sum();
    }

    /// Spares the newcomer, which could otherwise never become large.
    fn forget_smallest(&mut self, newcomer: &str) {
        let others = self.caused.iter().filter(|(origin, _)| *origin != newcomer);
        if let Some(origin) = others.min_by_key(|(_, bytes)| **bytes).map(|it| it.0.clone()) {
            self.total_bytes -= self.caused.remove(&origin).unwrap_or(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 32_000;

    #[derive(Default)]
    struct State {
        ledger: GrowthLedger,
        used_bytes: usize,
        other_kinds_bytes: usize,
    }

    impl State {
        fn level(&self) -> StateLevel {
            StateLevel { used_bytes: self.used_bytes, limit_bytes: LIMIT }
        }

        fn grow(&mut self, origin: &str, bytes: usize) -> Result<(), Shortage> {
            let used_bytes = self.used_bytes + self.other_kinds_bytes;
            let all = StateLevel { used_bytes, limit_bytes: 2 * LIMIT };
            self.ledger.admit(self.level(), all, origin, bytes).map(|()| self.used_bytes += bytes)
        }

        fn flood(&mut self, origin: &str) -> Shortage {
            std::iter::repeat_with(|| self.grow(origin, 10)).find_map(Result::err).unwrap()
        }
    }

    #[test]
    fn a_flood_is_named_and_leaves_the_last_quarter_to_others() {
        let mut state = State::default();
        state.grow("ordinary", 100).unwrap();
        assert_eq!(state.flood("flood"), Shortage::OwnGrowth);
        assert_eq!(state.used_bytes, 23_990);
        assert_eq!(state.ledger.largest(state.level()), Some("flood"));
        assert_eq!(state.grow("ordinary", 100), Ok(()));
        assert_eq!(state.grow("new", 100), Ok(()));
    }

    #[test]
    fn many_small_origins_stop_at_the_limit_in_a_bounded_ledger() {
        let mut state = State::default();
        let rejection = (0..).find_map(|index| state.grow(&format!("o{index}"), 10).err());
        assert_eq!((rejection, state.used_bytes), (Some(Shortage::Limit), LIMIT));
        assert_eq!(state.ledger.caused.len(), MAX_ORIGINS);
        assert_eq!(state.ledger.largest(state.level()), None);
    }

    #[test]
    fn floods_of_several_kinds_leave_the_last_quarter_of_the_whole_to_others() {
        let mut state = State { other_kinds_bytes: 40_000, ..State::default() };
        assert_eq!((state.flood("flood"), state.used_bytes), (Shortage::OtherKinds, 7_990));
        assert_eq!(state.grow("ordinary", 100), Ok(()));
        state.other_kinds_bytes = 2 * LIMIT - state.used_bytes;
        assert_eq!(state.grow("ordinary", 1), Err(Shortage::Limit));
    }

    #[test]
    fn small_origins_have_a_reserve_on_a_node_that_starts_above_its_limits() {
        let mut state =
            State { used_bytes: 2 * LIMIT, other_kinds_bytes: LIMIT, ..State::default() };
        let rejection = (0..).find_map(|index| state.grow(&format!("o{index}"), 100).err());
        assert_eq!((rejection, state.used_bytes), (Some(Shortage::Limit), 2 * LIMIT + LIMIT / 4));
    }

    #[test]
    fn an_origin_whose_state_has_gone_is_small_again() {
        let mut state = State::default();
        state.flood("earlier");
        state.used_bytes = 0;
        state.flood("later");
        assert_eq!(state.grow("earlier", 100), Ok(()));
    }

    #[test]
    fn after_a_restart_a_flood_gets_only_a_small_part_more() {
        let mut state = State { used_bytes: 24_000, ..State::default() };
        assert_eq!(state.flood("flood"), Shortage::OwnGrowth);
        assert_eq!(state.used_bytes, 25_000);
    }
}
