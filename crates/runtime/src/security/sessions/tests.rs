use std::sync::atomic::AtomicBool;

use milena_cluster::metadata::delta::MetadataDelta;
use milena_protocol::ids::LeaderEpoch;
use milena_protocol::metadata_record::{
    DelegationTokenRecord, MetadataRecord, RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
};

use super::*;

const NEVER: Timestamp = Timestamp(i64::MAX);

fn publish(sessions: &Sessions, records: &[MetadataRecord]) {
    let before = sessions.registry.lock().image.clone();
    let mut delta = MetadataDelta::new(&before);
    for record in records {
        delta.replay(before.offset().plus(1), LeaderEpoch(1), record).unwrap();
    }
    let (image, changes) = delta.finish();
    sessions.follow(&Arc::new(image), &changes);
}

fn password(stored_key: &[u8]) -> MetadataRecord {
    let (name, stored_key) = ("alice".into(), stored_key.to_vec().into());
    UserScramCredentialRecord { name, mechanism: 1, stored_key, ..Default::default() }.into()
}

fn bearer_token(expires_at: Timestamp) -> Credential {
    Credential::BearerToken { expires_at, signing_key: None, check: Arc::new(|_| true) }
}

#[test]
fn a_password_that_changed_during_the_authentication_opens_no_session() {
    let sessions = Arc::<Sessions>::default();
    publish(&sessions, &[password(b"new")]);
    let session = sessions.open([Credential::password("alice", b"old")]).unwrap();
    assert_eq!(session.end(), Some(SessionEnd::Revoked(CredentialKind::Password)));
}

#[test]
fn a_session_ends_when_its_user_is_recreated_within_one_image() {
    let sessions = Arc::<Sessions>::default();
    publish(&sessions, &[password(b"key")]);
    let session = sessions.open([Credential::password("alice", b"key")]).unwrap();
    assert_eq!(session.end(), None);
    let removal = RemoveUserScramCredentialRecord { name: "alice".into(), mechanism: 1 };
    publish(&sessions, &[removal.into(), password(b"key")]);
    assert!(session.end().is_some());
}

#[test]
fn a_renewed_delegation_token_extends_its_sessions() {
    let sessions = Arc::<Sessions>::default();
    let token = |expiration_timestamp| {
        let (token_id, max_timestamp) = ("id".into(), NEVER);
        DelegationTokenRecord {
            token_id,
            expiration_timestamp,
            max_timestamp,
            ..Default::default()
        }
    };
    let [first, second] = [2, 1].map(|before| Timestamp(NEVER.0 - before));
    publish(&sessions, &[token(first).into()]);
    let session = sessions.open([Credential::DelegationToken { id: "id".into() }]).unwrap();
    publish(&sessions, &[token(second).into()]);
    assert_eq!((sessions.registry.lock().expire(first), session.end()), (Some(second), None));
    sessions.registry.lock().expire(second);
    assert_eq!(session.end(), Some(SessionEnd::Expired(CredentialKind::DelegationToken)));
}

#[test]
fn reauthentication_does_not_revive_a_revoked_certificate() {
    let (sessions, is_trusted) = (Arc::<Sessions>::default(), Arc::new(AtomicBool::new(true)));
    let trust = is_trusted.clone();
    let check = Arc::new(move |_: &MetadataImage| trust.load(Ordering::Relaxed));
    let certificate = Credential::Certificate { chain: Vec::new(), expires_at: None, check };
    let session = sessions.open([certificate, bearer_token(Timestamp(0))]).unwrap();
    assert_eq!(session.end(), Some(SessionEnd::Expired(CredentialKind::BearerToken)));
    is_trusted.store(false, Ordering::Relaxed);
    sessions.recheck(CredentialKind::Certificate);
    session.reauthenticate(bearer_token(NEVER));
    assert_eq!(session.end(), Some(SessionEnd::Revoked(CredentialKind::Certificate)));
}

#[test]
fn a_closed_session_leaves_nothing_behind() {
    let sessions = Arc::<Sessions>::default();
    let node = Credential::Node { check: Arc::new(|_| true) };
    drop(sessions.open([node, bearer_token(NEVER)]));
    let registry = sessions.registry.lock();
    assert!(registry.entries.is_empty() && registry.expiries.is_empty());
}
