//! The states of a transactional id and their transitions, as in Kafka.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// No transaction has been started.
    Empty,
    Ongoing,
    /// The commit is decided; some partitions may lack the marker.
    PrepareCommit,
    /// The abort is decided; some partitions may lack the marker.
    PrepareAbort,
    /// All partitions have the commit marker.
    CompleteCommit,
    /// All partitions have the abort marker.
    CompleteAbort,
}

/// All states with their numbers in the log and their names. Kafka has two more that it never
/// writes: Dead (6) and PrepareEpochFence (7), which are transient.
const TABLE: [(TransactionState, i8, &str); 6] = [
    (TransactionState::Empty, 0, "Empty"),
    (TransactionState::Ongoing, 1, "Ongoing"),
    (TransactionState::PrepareCommit, 2, "PrepareCommit"),
    (TransactionState::PrepareAbort, 3, "PrepareAbort"),
    (TransactionState::CompleteCommit, 4, "CompleteCommit"),
    (TransactionState::CompleteAbort, 5, "CompleteAbort"),
];

/// State names that Kafka accepts although no transaction is ever reported in them.
const UNSEEN: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TransactionState {
    /// The states in which a transaction is open.
    pub const OPEN: [Self; 3] = [Self::Ongoing, Self::PrepareCommit, Self::PrepareAbort];

    /// The number in the log.
    pub fn number(self) -> i8 {
        TABLE.iter().find(|row| row.0 == self).map_or(-1, |row| row.1)
    }

    pub fn from_number(number: i8) -> Option<Self> {
        TABLE.iter().find(|row| row.1 == number).map(|row| row.0)
    }

    pub fn name(self) -> &'static str {
        TABLE.iter().find(|row| row.0 == self).map_or("", |row| row.2)
    }

    /// Returns the state with this name, or `None` if no transaction is ever reported in it.
    pub fn from_name(name: &str) -> Result<Option<Self>, UnknownState> {
        let state = TABLE.iter().find(|row| row.2 == name).map(|row| row.0);
        if state.is_none() && !UNSEEN.contains(&name) {
            return Err(UnknownState);
        }
        Ok(state)
    }

    /// The state while the markers of a decision are written.
    pub fn prepare(is_commit: bool) -> Self {
        if is_commit { Self::PrepareCommit } else { Self::PrepareAbort }
    }

    /// The state after the markers of a decision are written.
    pub fn complete(is_commit: bool) -> Self {
        if is_commit { Self::CompleteCommit } else { Self::CompleteAbort }
    }

    /// The decision whose markers are being written; true for a commit.
    pub fn decision(self) -> Option<bool> {
        match self {
            Self::PrepareCommit => Some(true),
            Self::PrepareAbort => Some(false),
            _ => None,
        }
    }

    /// The decision whose markers are all written; true for a commit.
    pub fn outcome(self) -> Option<bool> {
        match self {
            Self::CompleteCommit => Some(true),
            Self::CompleteAbort => Some(false),
            _ => None,
        }
    }

    /// Whether no transaction is open, so that a new one may start and the id may expire.
    pub fn is_idle(self) -> bool {
        !Self::OPEN.contains(&self)
    }

    /// Whether this state may follow another one. An abort without an open transaction is allowed
    /// by KIP-890: a client that does not know whether partitions were added ends the transaction
    /// anyway.
    pub fn may_follow(self, before: Self) -> bool {
        match self {
            Self::Empty => before.is_idle(),
            Self::Ongoing => before == Self::Ongoing || before.is_idle(),
            Self::PrepareCommit => before == Self::Ongoing,
            Self::PrepareAbort => before == Self::Ongoing || before.is_idle(),
            Self::CompleteCommit => before == Self::PrepareCommit,
            Self::CompleteAbort => before == Self::PrepareAbort,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownState;

#[cfg(test)]
mod tests {
    use super::*;

    /// A transaction must not be decided twice, and the state numbers must match Kafka's logs.
    #[test]
    fn states_follow_each_other_as_in_kafka() {
        use TransactionState::{
            CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit,
        };
        let before = |state: TransactionState| -> Vec<i8> {
            let may = TABLE.iter().filter(|row| state.may_follow(row.0));
            may.map(|row| row.1).collect()
        };
        assert_eq!(before(Empty), [0, 4, 5]);
        assert_eq!(before(Ongoing), [0, 1, 4, 5]);
        assert_eq!(before(PrepareCommit), [1]);
        assert_eq!(before(PrepareAbort), [0, 1, 4, 5]);
        assert_eq!(before(CompleteCommit), [2]);
        assert_eq!(before(CompleteAbort), [3]);
        for (state, number, name) in TABLE {
            assert_eq!(TransactionState::from_number(number), Some(state));
            assert_eq!(TransactionState::from_name(name), Ok(Some(state)));
            assert_eq!((state.number(), state.name()), (number, name));
        }
        assert_eq!(TransactionState::from_name("Dead"), Ok(None));
        assert_eq!(TransactionState::from_name("ongoing"), Err(UnknownState));
        assert_eq!(TransactionState::from_number(6), None);
    }
}
