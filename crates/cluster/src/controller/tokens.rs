//! Delegation tokens (KIP-48), which let a client authenticate as the token's owner for a limited
//! time.
//!
//! A token's secret is derived from its id and a key that all nodes share. It is computed outside
//! the controller and never stored in a record.
//!
//! Whoever had a user's password may have created or read the tokens that the user owns or has
//! requested. These tokens are therefore removed when the password is changed or removed.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::metadata_record::{
    DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord,
};

use super::machine::{Controller, ControllerDecision, ControllerError};
use crate::configs::broker_keys;
use crate::metadata::image::MetadataImage;
use crate::previous_password::PreviousPassword;
use crate::sign_out::SignOut;

/// 3.6-IV2 added the records of tokens.
const MINIMUM_METADATA_VERSION: i16 = 14;
/// The most tokens that a principal may own or have requested.
const MAX_TOKENS_OF_PRINCIPAL: usize = 10_000;
/// The most tokens that a change of passwords removes. They fill half of a metadata batch.
const MAX_REVOCATIONS: usize = 10 * MAX_TOKENS_OF_PRINCIPAL;
/// Upper bound on the expired tokens that are removed at once; the rest follows in the next run.
const MAX_REMOVALS: usize = 1000;
/// Delay of the next run if one run was not enough.
const SOON: Duration = Duration::from_secs(1);

/// A token to create. Principals are written as `User:alice`.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// Its id, which must be new and random.
    pub id: Text,
    /// The principal as which the token authenticates.
    pub owner: Text,
    pub requester: Text,
    /// The principals that may renew it, in addition to the owner.
    pub renewers: Vec<Text>,
    /// The maximum lifetime including renewals, or `None` for the configured one.
    pub max_lifetime: Option<Duration>,
    /// How the requester has authenticated. Brokers expire the token when that is revoked.
    pub origin: Text,
}

pub type TokenDecision = ControllerDecision<Result<DelegationTokenRecord, ControllerError>>;

/// Returns whether a token has expired and can no longer be used to authenticate.
pub fn is_expired(token: &DelegationTokenRecord, now: Timestamp) -> bool {
    token.expiration_timestamp.min(token.max_timestamp) < now
}

/// The names of the users whose passwords give access to a token.
fn users_of(token: &DelegationTokenRecord) -> impl Iterator<Item = &str> {
    [&token.owner, &token.requester].into_iter().filter_map(|it| it.strip_prefix("User:"))
}

/// The ids of the tokens that are in both images although a password behind them was changed or
/// removed in between.
pub fn orphaned_tokens(before: &MetadataImage, after: &MetadataImage) -> Vec<Text> {
    let has_changed = |user: &str| {
        before.credentials_of(user).any(|old| {
            let new = after.credential(old.mechanism, user);
            new.is_none_or(|new| new.stored_key != old.stored_key)
                && PreviousPassword::of(after, user)
                    .is_none_or(|previous| !previous.has_stored_key(&old.stored_key))
        })
    };
    let kept = before.tokens().filter(|token| after.token(&token.token_id).is_some());
    kept.filter(|token| users_of(token).any(has_changed)).map(|it| it.token_id.clone()).collect()
}

/// The ids of the tokens whose requester is neither a SCRAM user nor a node. Where clients can
/// authenticate only by SCRAM, that user was removed.
pub fn tokens_of_unknown_users(image: &MetadataImage, is_node: impl Fn(&str) -> bool) -> Vec<Text> {
    let is_unknown = |token: &&DelegationTokenRecord| {
        let user = token.requester.strip_prefix("User:");
        !is_node(&token.requester)
            && user.is_some_and(|user| image.credentials_of(user).next().is_none())
    };
    image.tokens().filter(is_unknown).map(|token| token.token_id.clone()).collect()
}

/// What a node has seen of the credentials with which a token was created.
///
/// Nodes get a new CA, signing key or PLAIN password at different times. So a node that rejects
/// the credentials may merely not know them yet.
#[derive(Clone, Copy, Debug)]
pub struct OriginWatch {
    is_known: bool,
}

impl OriginWatch {
    /// `is_known` says that this node has accepted them, or read its files only after another did.
    pub fn new(is_known: bool) -> Self {
        Self { is_known }
    }

    /// Takes whether the node accepts the credentials now, and returns whether they were revoked.
    pub fn is_revoked(&mut self, is_accepted: bool) -> bool {
        self.is_known |= is_accepted;
        self.is_known && !is_accepted
    }
}

impl Controller {
    pub fn create_token(&self, now: Timestamp, token: NewToken) -> TokenDecision {
        if self.image.metadata_version() < MINIMUM_METADATA_VERSION {
            let message = "The current metadata.version does not support delegation tokens. \
                Upgrade it first.";
            return reject(ErrorCode::UNSUPPORTED_VERSION, message);
        }
        let has_too_many = |principal: &Text| {
            let own = |it: &&DelegationTokenRecord| [&it.owner, &it.requester].contains(&principal);
            self.image.tokens().filter(own).count() >= MAX_TOKENS_OF_PRINCIPAL
        };
        if has_too_many(&token.owner) || has_too_many(&token.requester) {
            return reject(ErrorCode::POLICY_VIOLATION, "");
        }
        let longest = self.resolver().broker(broker_keys::DELEGATION_TOKEN_MAX_LIFETIME_MS);
        let max_lifetime = token.max_lifetime.map_or(longest, |requested| requested.min(longest));
        // The requester may have authenticated with a password that is about to expire.
        let users = [&token.owner, &token.requester].map(|it| it.strip_prefix("User:"));
        let previous = |user| PreviousPassword::valid(&self.image, user, now);
        let limits = users.into_iter().flatten().filter_map(previous).map(|it| it.expires_at());
        let max_timestamp = limits.fold(after(now, max_lifetime), Timestamp::min);
        keep(DelegationTokenRecord {
            owner: token.owner,
            requester: token.requester,
            renewers: token.renewers,
            issue_timestamp: now,
            max_timestamp,
            expiration_timestamp: self.renewed(now, None).min(max_timestamp),
            token_id: token.id,
            origin: token.origin,
        })
    }

    /// Extends a token's expiry to `period` from now, or by the configured time if there is no
    /// period.
    pub fn renew_token(
        &self,
        now: Timestamp,
        id: &str,
        requester: &str,
        period: Option<Duration>,
    ) -> TokenDecision {
        let token = match self.token_for(id, requester, now) {
            Ok((token, false)) => token,
            Ok((_, true)) => return reject(ErrorCode::DELEGATION_TOKEN_EXPIRED, ""),
            Err(code) => return reject(code, ""),
        };
        let expiration_timestamp = self.renewed(now, period).min(token.max_timestamp);
        keep(DelegationTokenRecord { expiration_timestamp, ..token.clone() })
    }

    /// Sets a token to expire `period` from now, or removes it immediately if there is no period.
    /// An expired token can only be removed.
    pub fn expire_token(
        &self,
        now: Timestamp,
        id: &str,
        requester: &str,
        period: Option<Duration>,
    ) -> TokenDecision {
        let (token, is_expired) = match self.token_for(id, requester, now) {
            Ok(found) => found,
            Err(code) => return reject(code, ""),
        };
        match period {
            None => ControllerDecision {
                records: vec![removal(token)],
                response: Ok(DelegationTokenRecord { expiration_timestamp: now, ..token.clone() }),
            },
            Some(_) if is_expired => reject(ErrorCode::DELEGATION_TOKEN_EXPIRED, ""),
            Some(period) => {
                let expiration_timestamp = after(now, period).min(token.max_timestamp);
                keep(DelegationTokenRecord { expiration_timestamp, ..token.clone() })
            }
        }
    }

    /// As [`Controller::expire_token`], for an administrator. It can end or shorten any token, and
    /// extend only those that it may renew.
    pub fn expire_any_token(
        &self,
        now: Timestamp,
        id: &str,
        requester: &str,
        period: Option<Duration>,
    ) -> TokenDecision {
        let token = self.image.token(id).filter(|_| self.token_for(id, requester, now).is_err());
        let Some(token) = token else { return self.expire_token(now, id, requester, period) };
        let left = u64::try_from(token.expiration_timestamp.0.saturating_sub(now.0));
        let left = Duration::from_millis(left.unwrap_or_default());
        self.expire_token(now, id, &token.owner, period.map(|period| period.min(left)))
    }

    /// The records that remove the tokens behind the passwords of these users. Brokers expire the
    /// ones that exceed the limit of one change: see [`orphaned_tokens`].
    pub(super) fn remove_tokens_of(&self, users: &BTreeSet<Text>) -> Vec<MetadataRecord> {
        let is_revoked =
            |token: &&DelegationTokenRecord| users_of(token).any(|it| users.contains(it));
        self.image.tokens().filter(is_revoked).take(MAX_REVOCATIONS).map(removal).collect()
    }

    /// The records that end a user's tokens at `limit`, unless they end before.
    pub(super) fn limit_tokens_of(&self, user: &str, limit: Timestamp) -> Vec<MetadataRecord> {
        let tokens = self.image.tokens().filter(|token| users_of(token).any(|it| it == user));
        let limited = |token: &DelegationTokenRecord| DelegationTokenRecord {
            max_timestamp: limit,
            expiration_timestamp: token.expiration_timestamp.min(limit),
            ..token.clone()
        };
        tokens.filter(|token| token.max_timestamp > limit).map(|it| limited(it).into()).collect()
    }

    /// Removes expired tokens, and the sign-outs of expired ones. Returns their number.
    pub fn remove_expired_tokens(&self, now: Timestamp) -> ControllerDecision<usize> {
        let expired = self.image.tokens().filter(|token| is_expired(token, now));
        let removals = expired.map(removal).chain(SignOut::remove_expired(&self.image, now));
        let records: Vec<MetadataRecord> = removals.take(MAX_REMOVALS).collect();
        ControllerDecision { response: records.len(), records }
    }

    /// Returns the delay until the next check for expired tokens, given how many the last one
    /// removed (`delegation.token.expiry.check.interval.ms`).
    pub fn token_check_interval(&self, removed: usize) -> Duration {
        if removed >= MAX_REMOVALS {
            return SOON;
        }
        self.resolver().broker(broker_keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS).max(SOON)
    }

    /// A token that the requester may change, and whether it has expired.
    fn token_for(
        &self,
        id: &str,
        requester: &str,
        now: Timestamp,
    ) -> Result<(&DelegationTokenRecord, bool), ErrorCode> {
        let token = self.image.token(id).ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
        if token.owner != requester && !token.renewers.iter().any(|renewer| renewer == requester) {
            return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        }
        Ok((token, is_expired(token, now)))
    }

    fn renewed(&self, now: Timestamp, period: Option<Duration>) -> Timestamp {
        let usual = self.resolver().broker(broker_keys::DELEGATION_TOKEN_EXPIRY_TIME_MS);
        after(now, period.map_or(usual, |period| period.min(usual)))
    }
}

fn after(now: Timestamp, span: Duration) -> Timestamp {
    Timestamp(now.0.saturating_add(i64::try_from(span.as_millis()).unwrap_or(i64::MAX)))
}

fn reject(code: ErrorCode, message: &str) -> TokenDecision {
    ControllerDecision { records: Vec::new(), response: Err(ControllerError::new(code, message)) }
}

fn keep(token: DelegationTokenRecord) -> TokenDecision {
    ControllerDecision { records: vec![token.clone().into()], response: Ok(token) }
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
}

#[cfg(test)]
mod tests {
    use milena_protocol::metadata_record::{
        RemoveUserScramCredentialRecord, UserScramCredentialRecord,
    };

    use super::*;
    use crate::controller::scram::CredentialChange;

    const HOUR: i64 = 3_600_000;
    const ALICE: &str = "User:alice";

    struct Cluster(Controller);

    impl Cluster {
        /// A cluster in which alice has a token that bob may renew, created at 0.
        fn with_token(max_lifetime: Option<Duration>) -> Self {
            let mut new = Self(Controller::bootstrapped());
            let token = NewToken {
                id: "id".into(),
                owner: ALICE.into(),
                requester: ALICE.into(),
                renewers: vec!["User:bob".into()],
                max_lifetime,
                origin: Text::default(),
            };
            let created = new.0.create_token(Timestamp(0), token);
            new.apply(created).unwrap();
            new
        }

        fn apply(&mut self, decided: TokenDecision) -> Result<i64, ErrorCode> {
            self.0.replay_next(&decided.records);
            decided.response.map(|it| it.expiration_timestamp.0).map_err(|it| it.code)
        }

        fn renew(&mut self, now: i64, who: &str, hours: Option<u64>) -> Result<i64, ErrorCode> {
            let period = hours.map(|hours| Duration::from_secs(3600 * hours));
            let decided = self.0.renew_token(Timestamp(now), "id", who, period);
            self.apply(decided)
        }

        fn expire(&mut self, now: i64, who: &str, hours: Option<u64>) -> Result<i64, ErrorCode> {
            let period = hours.map(|hours| Duration::from_secs(3600 * hours));
            let decided = self.0.expire_token(Timestamp(now), "id", who, period);
            self.apply(decided)
        }
    }

    /// A token's expiry follows both the requested and the configured lifetime.
    #[test]
    fn a_token_lives_as_long_as_it_may() {
        let mut cluster = Cluster::with_token(Some(Duration::from_secs(30 * 3600)));
        let token = cluster.0.image().token("id").unwrap();
        assert_eq!((token.expiration_timestamp.0, token.max_timestamp.0), (24 * HOUR, 30 * HOUR));
        assert_eq!(cluster.renew(HOUR, "User:bob", Some(2)), Ok(3 * HOUR));
        assert_eq!(cluster.renew(HOUR, ALICE, Some(1000)), Ok(25 * HOUR));
        assert_eq!(cluster.renew(20 * HOUR, ALICE, None), Ok(30 * HOUR));
        assert_eq!(cluster.expire(20 * HOUR, ALICE, Some(1)), Ok(21 * HOUR));
        let unlimited = Cluster::with_token(None);
        assert_eq!(unlimited.0.image().token("id").unwrap().max_timestamp.0, 7 * 24 * HOUR);
    }

    /// Other principals must not be able to renew or expire a token.
    #[test]
    fn only_owner_and_renewers_change_a_token() {
        let mut cluster = Cluster::with_token(None);
        let outsider = "User:carol";
        let mismatch = Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        assert_eq!(cluster.renew(0, outsider, None), mismatch);
        assert_eq!(cluster.expire(0, outsider, None), mismatch);
        assert_eq!(cluster.expire(5, "User:bob", None), Ok(5));
        assert_eq!(cluster.renew(5, ALICE, None), Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
    }

    fn password(user: &str, mechanism: i8, key: &str) -> UserScramCredentialRecord {
        UserScramCredentialRecord {
            name: user.into(),
            mechanism,
            salt: b"salt".to_vec().into(),
            stored_key: key.as_bytes().to_vec().into(),
            server_key: b"server".to_vec().into(),
            iterations: 4096,
        }
    }

    #[test]
    fn a_token_is_removed_with_the_password_of_its_owner_or_requester() {
        let set = |user, mechanism, key| CredentialChange::Set(password(user, mechanism, key));
        let remove = |user: &str| {
            let name = user.into();
            CredentialChange::Remove(RemoveUserScramCredentialRecord { name, mechanism: 1 })
        };
        for (change, is_revoked) in [
            (remove("alice"), true),
            (set("alice", 1, "new"), true),
            (remove("scheduler"), true),
            (set("alice", 1, "old"), false),
            (set("alice", 2, "new"), false),
            (remove("bob"), false),
        ] {
            let mut cluster = Cluster::with_token(None);
            let token = cluster.0.image().token("id").unwrap().clone();
            let token = DelegationTokenRecord { requester: "User:scheduler".into(), ..token };
            cluster.0.replay_next(&[token.into()]);
            cluster.0.replay_next(
                &["alice", "bob", "scheduler"].map(|it| password(it, 1, "old").into()),
            );
            let before = MetadataImage::clone(cluster.0.image());
            let records = cluster.0.alter_credentials(vec![change.clone()], |_| false).records;
            // A controller of Apache Kafka writes only the first record.
            let (credential, removals) = records.split_at(1);
            cluster.0.replay_next(credential);
            let orphans = orphaned_tokens(&before, cluster.0.image());
            assert_eq!(orphans.len(), usize::from(is_revoked), "{change:?}");
            assert_eq!(removals.len(), usize::from(is_revoked), "{change:?}");
        }
    }

    /// Tokens that waited for a later change would outlive the user if the nodes restart.
    #[test]
    fn a_user_has_no_more_tokens_than_its_removal_takes_with_it() {
        let mut cluster = Cluster::with_token(None);
        let first = cluster.0.image().token("id").unwrap().clone();
        let with_id =
            |id: usize| DelegationTokenRecord { token_id: id.to_string().into(), ..first.clone() };
        cluster.0.replay_next(&Vec::from_iter((1..10_000).map(|id| with_id(id).into())));
        assert_eq!(cluster.0.remove_tokens_of(&["alice".into()].into()).len(), 10_000);
        let create = |owner: &str| {
            let (id, owner, requester) = ("new".into(), Text::from(owner), owner.into());
            let (renewers, max_lifetime, origin) = Default::default();
            let token = NewToken { id, owner, requester, renewers, max_lifetime, origin };
            cluster.0.create_token(Timestamp(0), token).response.map(drop).map_err(|it| it.code)
        };
        assert_eq!([create(ALICE), create("User:bob")], [Err(ErrorCode::POLICY_VIOLATION), Ok(())]);
    }

    #[test]
    fn credentials_that_a_node_does_not_know_yet_are_not_revoked() {
        let mut watch = OriginWatch::new(false);
        assert_eq!([false, true, false].map(|it| watch.is_revoked(it)), [false, false, true]);
        assert!(OriginWatch::new(true).is_revoked(false));
    }

    #[test]
    fn a_requester_without_a_password_is_unknown_unless_it_is_a_node() {
        let mut cluster = Cluster::with_token(None);
        assert_eq!(tokens_of_unknown_users(cluster.0.image(), |_| false), [Text::from("id")]);
        assert!(tokens_of_unknown_users(cluster.0.image(), |name| name == ALICE).is_empty());
        cluster.0.replay_next(&[password("alice", 2, "key").into()]);
        assert!(tokens_of_unknown_users(cluster.0.image(), |_| false).is_empty());
    }

    #[test]
    fn an_administrator_shortens_any_token_but_cannot_extend_it() {
        let mut cluster = Cluster::with_token(None);
        let mut expire = |hours: Option<u64>| {
            let period = hours.map(|hours| Duration::from_secs(3600 * hours));
            let decided = cluster.0.expire_any_token(Timestamp(0), "id", "User:admin", period);
            cluster.apply(decided)
        };
        assert_eq!(expire(Some(100)), Ok(24 * HOUR));
        assert_eq!(expire(Some(1)), Ok(HOUR));
        assert_eq!(expire(None), Ok(0));
        assert_eq!(expire(None), Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
    }

    /// An expired token cannot be renewed and is eventually removed.
    #[test]
    fn expired_tokens_are_removed() {
        let mut cluster = Cluster::with_token(None);
        let late = 24 * HOUR + 1;
        let expired = Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
        assert_eq!(cluster.renew(late, ALICE, None), expired);
        assert_eq!(cluster.expire(late, ALICE, Some(1)), expired);
        assert_eq!(cluster.0.remove_expired_tokens(Timestamp(24 * HOUR)).response, 0);
        let removed = cluster.0.remove_expired_tokens(Timestamp(late));
        assert_eq!(removed.response, 1);
        cluster.0.replay_next(&removed.records);
        assert_eq!(cluster.0.image().tokens().count(), 0);
    }
}
