//! Decides which of the data directories with one node id may write to the bucket.
//!
//! A snapshot of a node has everything that the node has, so neither can tell from its files which
//! one it is. The bucket therefore holds a random id for each node, which only the directory that
//! has written it knows. A process that starts challenges that token, and takes it with a new id if
//! no running process has replaced it within a timeout.
//!
//! | situation | result |
//! |---|---|
//! | the original has started again since the snapshot | the snapshot does not know the id |
//! | it has seen a later revision of the settings | the same: it has renewed the token |
//! | the original runs | it replaces the challenged token, and the snapshot yields |
//! | the original is stopped | the snapshot takes the token, and the original then yields |
//! | the original is cut off from the store | the same, but the original then stops both |

use std::time::Duration;

use crate::time::MonotonicTime;

const MAX_IDS: usize = 16;

/// What the bucket holds for one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriterToken {
    /// Random; 0 if the stored token is damaged.
    pub id: u64,
    pub is_challenged: bool,
}

/// What a process does about the stored token. Every write requires that it is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenStep {
    /// It holds the token.
    Keep,
    /// Sets [`WriterToken::is_challenged`].
    Challenge,
    /// Its challenge has yet to time out.
    Wait,
    /// Stores a new id, in its data directory first.
    Take,
    /// Another directory has the token.
    Yield,
    /// Another directory has taken the token from this process, and may delete what it needs. It
    /// stores an id that no process holds.
    Revoke,
}

/// What a process knows about its node's token.
#[derive(Clone, Debug, Default)]
pub struct TokenHolder {
    /// The ids that this directory has stored, or has tried to, oldest first.
    ids: Vec<u64>,
    /// Whether it may challenge a token that it does not know, once.
    is_successor: bool,
    held: Option<u64>,
    challenge: Option<(u64, MonotonicTime)>,
}

impl TokenHolder {
    /// Without `ids`, the directory is new, or an operator has said that it replaces the original.
    pub fn new(ids: Vec<u64>) -> Self {
        Self { is_successor: ids.is_empty(), ids, held: None, challenge: None }
    }

    /// Whether this directory has written the token.
    pub fn knows(&self, token: WriterToken) -> bool {
        self.ids.contains(&token.id)
    }

    /// Decides about the token as it was read from `now` on. With `may_overwrite`, a token of
    /// another directory is challenged too.
    pub fn decide(
        &self,
        (now, timeout): (MonotonicTime, Duration),
        stored: Option<WriterToken>,
        may_overwrite: bool,
    ) -> TokenStep {
        let Some(stored) = stored else { return TokenStep::Take };
        let is_own = stored.id == 0 || self.knows(stored);
        let succeeds = self.is_successor && self.challenge.is_none_or(|(id, _)| id == stored.id);
        match (self.held, self.challenge) {
            (Some(id), _) if id == stored.id && !stored.is_challenged => TokenStep::Keep,
            (Some(_), _) if is_own => TokenStep::Take,
            (Some(_), _) => TokenStep::Revoke,
            _ if !is_own && !succeeds && !may_overwrite => TokenStep::Yield,
            (_, Some((id, since))) if id == stored.id && stored.is_challenged => {
                if now.since(since) >= timeout { TokenStep::Take } else { TokenStep::Wait }
            }
            _ => TokenStep::Challenge,
        }
    }

    /// Adds the id that is about to replace `stored`, and returns all that must be persisted.
    pub fn add_id(&mut self, id: u64, stored: Option<WriterToken>) -> Vec<u64> {
        if self.ids.len() >= MAX_IDS {
            let is_stored = stored.map(|token| token.id) == self.ids.first().copied();
            self.ids.remove(usize::from(is_stored));
        }
        self.ids.push(id);
        self.ids.clone()
    }

    /// Notes that [`TokenStep::Challenge`] has succeeded.
    pub fn note_challenged(&mut self, id: u64, now: MonotonicTime) {
        self.challenge = Some((id, now));
    }

    /// Notes that [`TokenStep::Take`] has succeeded with an id or, without one, that the process
    /// has yielded or revoked the token.
    pub fn note_held(&mut self, id: Option<u64>) {
        (self.held, self.challenge, self.is_successor) = (id, None, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(holder: &TokenHolder, now: u64, id: u64, is_challenged: bool) -> TokenStep {
        let time = (MonotonicTime(now), Duration::from_millis(10));
        holder.decide(time, Some(WriterToken { id, is_challenged }), false)
    }

    #[test]
    fn a_starting_process_takes_the_token_only_if_nobody_replaces_it_in_time() {
        for ids in [vec![1], Vec::new()] {
            let mut holder = TokenHolder::new(ids);
            assert_eq!(decide(&holder, 0, 1, false), TokenStep::Challenge);
            holder.note_challenged(1, MonotonicTime(0));
            assert_eq!(decide(&holder, 9, 1, true), TokenStep::Wait);
            assert_eq!(decide(&holder, 10, 1, true), TokenStep::Take);
            assert_eq!(decide(&holder, 10, 2, false), TokenStep::Yield);
            holder.note_held(None);
            assert_eq!(decide(&holder, 20, 2, true), TokenStep::Yield);
        }
    }

    #[test]
    fn a_running_process_defends_its_token_and_revokes_one_that_was_taken_from_it() {
        let mut holder = TokenHolder::new(vec![1]);
        holder.note_held(Some(1));
        assert_eq!(decide(&holder, 0, 1, false), TokenStep::Keep);
        assert_eq!(decide(&holder, 0, 1, true), TokenStep::Take);
        assert_eq!(decide(&holder, 0, 2, false), TokenStep::Revoke);
    }

    #[test]
    fn failed_writes_do_not_push_out_the_stored_id() {
        let (mut holder, stored) =
            (TokenHolder::new(vec![1]), WriterToken { id: 1, ..<_>::default() });
        for id in 2..100 {
            assert!(holder.add_id(id, Some(stored)).len() <= MAX_IDS);
        }
        assert!(holder.knows(stored));
    }
}
