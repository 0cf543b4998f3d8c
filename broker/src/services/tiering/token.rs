//! Takes and defends the token without which a node writes nothing to the bucket.
//! [`TokenHolder`] has the rules.
//!
//! The token gets a new id with each [`settings_revision`]. A snapshot that can take it therefore
//! has its original's settings, and deletes nothing that those would keep.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_cluster::configs::{TopicTiering, broker_keys};
use milena_cluster::tier::{BucketOwner, TokenHolder, TokenStep, WriterToken, settings_revision};
use milena_protocol::ids::{NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::{blocking, entropy};
use milena_tier::TierError;
use milena_tier::backup::{StoredToken, check_owner};
use milena_tier::store::Store;
use tokio::time::{Instant, sleep};

use super::origin::{TokenCheck, TokenStanding, TokenState};
use super::planted::TieringBug;
use super::remote_log::RemoteLog;
use super::state::{Bucket, Tiering};

/// The longest pause between two reads of the token.
const MAX_POLL_PAUSE: Duration = Duration::from_secs(1);
/// How long a challenge waits for a running holder, in such pauses.
const CHALLENGE_PAUSES: u32 = 3;

impl Tiering {
    /// Returns the store once it has shown that it honours conditional writes, and this node has
    /// its token. That takes some seconds after a restart.
    ///
    /// # Errors
    /// If none is configured, it is not the cluster's, this node is a copy, or a request fails. The
    /// next call tries again.
    pub async fn probed_store(&self) -> Result<Arc<dyn Store>, TierError> {
        let store = &self.probed_bucket().await?.store;
        if !self.take_token().await? {
            // This waits for the first save of a new cluster, or says what is wrong.
            check_owner(&**store, self.owner()).await?;
            if !self.take_token().await? {
                return Err(missing_token());
            }
        }
        Ok(store.clone())
    }

    /// Waits until this node has its token. Returns false if the store is not the cluster's bucket,
    /// in which case only the cluster's metadata may be created there.
    ///
    /// # Errors
    /// If no store is configured, this node is a copy, or a request fails.
    pub async fn take_token(&self) -> Result<bool, TierError> {
        let bucket = self.probed_bucket().await?;
        // Settings can change faster than a slow store renews the token, so later ones must wait.
        let settings_offset = self.replicas.image().offset().0;
        let is_renewed = || {
            self.holds_token() && bucket.token.renewed_at.load(Ordering::Acquire) >= settings_offset
        };
        while self.needs_token() && !self.holds_current_token(bucket) && !is_renewed() {
            if self.has_rival() {
                return Err(bucket.origin.rival_error());
            }
            match self.check_token(bucket).await? {
                TokenStanding::Held => {}
                TokenStanding::Contested => sleep(self.token_poll_pause() / 2).await,
                TokenStanding::NoBucket => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Reads from the bucket that no other directory can write there. It is safe to cancel.
    ///
    /// # Errors
    /// If this node does not hold its token, that is challenged or older than the settings of
    /// `revision`, or a request fails.
    pub async fn confirm_token(&self, revision: Offset) -> Result<(), TierError> {
        let bucket = self.probed_bucket().await?;
        if !self.needs_token() {
            return Ok(());
        }
        if self.holds_token() && bucket.token.revision.load(Ordering::Acquire) >= revision.0 {
            let stored = StoredToken::load(&*bucket.store, self.owner(), self.node).await?;
            let token = stored.and_then(|it| it.token).filter(|it| !it.is_challenged);
            let holder = bucket.token.holder.lock().await;
            if token.is_some_and(|it| holder.0.knows(it)) {
                return Ok(());
            }
        }
        Err(missing_token())
    }

    /// A cluster has no tokens before it has an identity.
    fn needs_token(&self) -> bool {
        BucketOwner::of(&self.replicas.image()).is_some()
            && !TieringBug::SnapshotIsTrusted.is_planted()
    }

    fn holds_current_token(&self, bucket: &Bucket) -> bool {
        let revision = settings_revision(&self.replicas.image());
        self.holds_token() && bucket.token.revision.load(Ordering::Acquire) == revision.0
    }

    /// The pause between two calls of [`Self::watch_token`].
    pub fn token_poll_pause(&self) -> Duration {
        self.setting(broker_keys::MILENA_TIER_UPLOAD_INTERVAL_MS).min(MAX_POLL_PAUSE)
    }

    /// Reads the token, and acts on it. The next write to the bucket reports a failure.
    pub async fn watch_token(&self) {
        if self.needs_token()
            && let Ok(bucket) = self.probed_bucket().await
        {
            let _ = self.check_token(bucket).await;
        }
    }

    /// Whether another directory with this node's id has used the bucket, or still does.
    pub fn has_rival(&self) -> bool {
        self.token_flag(|token| &token.has_rival)
    }

    /// Whether the bucket has lost the token that this process holds.
    pub fn is_token_missing(&self) -> bool {
        self.token_flag(|token| &token.is_missing)
    }

    /// What an operator must do if [`Self::has_rival`].
    pub fn rival_error(&self) -> Option<TierError> {
        self.bucket().ok().filter(|_| self.has_rival()).map(|bucket| bucket.origin.rival_error())
    }

    /// Whether this node is a copy, or has a rival, and so writes nothing to the bucket.
    pub fn is_barred(&self) -> bool {
        self.has_rival() || self.bucket().is_ok_and(|bucket| bucket.origin.is_copy())
    }

    /// Makes a barred node the successor of the other directory, if an operator has confirmed that,
    /// or if it `has_joined` a cluster that uses the bucket and has not lost the token itself.
    pub async fn succeed_original(&self, has_joined: bool) {
        let Ok(bucket) = self.bucket() else { return };
        let is_proven = has_joined && !self.token_flag(|token| &token.was_held);
        let origin = Arc::clone(&bucket.origin);
        let accepting = blocking::spawn(move || {
            let is_accepted = is_proven || origin.is_confirmed();
            if is_accepted {
                origin.accept();
            }
            is_accepted
        });
        if accepting.await.unwrap_or(false) {
            bucket.token.holder.lock().await.0 = TokenHolder::new(Vec::new());
            info!("this data directory replaces its original in the bucket");
        }
    }

    /// Whether a log counts instead of what another directory has done to the bucket.
    pub(super) fn overrules_rival(&self, log: &RemoteLog) -> bool {
        let distrusts = self.bucket().is_ok_and(|bucket| bucket.origin.distrusts_bucket());
        (distrusts && !log.state.lock().is_compared)
            || (self.token_flag(|token| &token.has_displaced)
                && self.setting(broker_keys::MILENA_TIER_OVERWRITE_BUCKET))
    }

    /// Whether each tiered partition of this node is compared, or is up to another leader.
    fn has_compared_all(&self) -> bool {
        let is_compared = |key: TopicIdPartition| {
            let log = self.partitions.read().get(&key).cloned();
            log.is_some_and(|log| log.state.lock().is_compared)
        };
        self.resolve(|resolver| {
            TopicTiering::topics(resolver).all(|topic| {
                topic.partitions().all(|(partition, it)| {
                    !it.replicas.contains(&self.node)
                        || ![self.node, NodeId::NONE].contains(&it.leader)
                        || is_compared(TopicIdPartition { topic_id: topic.id(), partition })
                })
            })
        })
    }

    pub(super) fn holds_token(&self) -> bool {
        self.token_flag(|token| &token.is_held)
    }

    fn token_flag(&self, flag: fn(&TokenState) -> &AtomicBool) -> bool {
        self.bucket().is_ok_and(|bucket| flag(&bucket.token).load(Ordering::Acquire))
    }

    /// Concurrent callers share a check.
    async fn check_token(&self, bucket: &Bucket) -> TokenCheck {
        let called_at = Instant::now();
        let (holder, last) = &mut *bucket.token.holder.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| *at > called_at) {
            return result.clone();
        }
        let result = self.step_token(bucket, holder).await;
        *last = Some((Instant::now(), result.clone()));
        result
    }

    async fn step_token(&self, bucket: &Bucket, holder: &mut TokenHolder) -> TokenCheck {
        let (store, clock) = (&*bucket.store, self.replicas.shared().clock());
        let time = (clock.now(), self.token_poll_pause() * CHALLENGE_PAUSES);
        let stored = StoredToken::load(store, self.owner(), self.node).await?;
        let is_stored = stored.as_ref().is_some_and(|stored| stored.token.is_some());
        self.note_missing(bucket, self.holds_token() && !is_stored);
        let Some(stored) = stored else { return Ok(TokenStanding::NoBucket) };
        let (token, may_overwrite) =
            (stored.token, self.setting(broker_keys::MILENA_TIER_OVERWRITE_BUCKET));
        match holder.decide(time, token, may_overwrite) {
            TokenStep::Keep if self.holds_current_token(bucket) => {
                if bucket.origin.distrusts_bucket() && self.has_compared_all() {
                    let origin = Arc::clone(&bucket.origin);
                    let _ = blocking::spawn(move || origin.end_distrust()).await;
                }
                return Ok(TokenStanding::Held);
            }
            TokenStep::Wait => {}
            TokenStep::Challenge => {
                let id = token.unwrap_or_default().id;
                stored.replace(store, WriterToken { id, is_challenged: true }).await?;
                holder.note_challenged(id, clock.now());
            }
            TokenStep::Keep | TokenStep::Take => {
                let image = self.replicas.image();
                let is_foreign = token.is_some_and(|it| it.id != 0 && !holder.knows(it));
                if is_foreign && may_overwrite {
                    bucket.token.has_displaced.store(true, Ordering::Release);
                    let logs: Vec<_> = self.partitions.read().values().cloned().collect();
                    logs.iter().for_each(|log| log.state.lock().is_compared = false);
                    bucket.origin.begin_distrust();
                }
                let id = persist_new_id(bucket, holder, token).await;
                stored.replace(store, WriterToken { id, is_challenged: false }).await?;
                holder.note_held(Some(id));
                self.note_missing(bucket, false);
                bucket.token.revision.store(settings_revision(&image).0, Ordering::Release);
                bucket.token.renewed_at.store(image.offset().0, Ordering::Release);
                self.note_token(bucket, true);
                return Ok(TokenStanding::Held);
            }
            TokenStep::Yield => {
                holder.note_held(None);
                self.note_token(bucket, false);
            }
            TokenStep::Revoke => {
                self.note_token(bucket, false);
                stored.replace(store, WriterToken { id: new_id(), is_challenged: false }).await?;
                holder.note_held(None);
            }
        }
        Ok(TokenStanding::Contested)
    }

    /// A bucket that has lost the token may have lost any partition, which an idle leader would
    /// notice only at its next audit. The audit is repeated when the token is back, because a
    /// deletion may have continued in between.
    fn note_missing(&self, bucket: &Bucket, is_missing: bool) {
        if bucket.token.is_missing.swap(is_missing, Ordering::AcqRel) != is_missing {
            let logs: Vec<_> = self.partitions.read().values().cloned().collect();
            logs.iter().for_each(|log| log.state.lock().doubted_at = Some(Instant::now()));
        }
    }

    /// Publishes that this node has taken the token, or that a rival has it.
    fn note_token(&self, bucket: &Bucket, is_held: bool) {
        bucket.token.is_held.store(is_held, Ordering::Release);
        bucket.token.was_held.fetch_or(is_held, Ordering::AcqRel);
        let had_rival = bucket.token.has_rival.swap(!is_held, Ordering::AcqRel);
        if had_rival != is_held {
            return;
        }
        if !is_held {
            error!(error = %bucket.origin.rival_error(), "tiering has stopped");
        }
        let mut logs: Vec<_> = self.partitions.read().values().cloned().collect();
        // A simulation must wake them in the same order in every run.
        logs.sort_by_key(|log| log.id());
        logs.iter().for_each(|log| log.changed.notify_one());
    }
}

fn missing_token() -> TierError {
    TierError::Configuration("this node has yet to take its token in the bucket".to_owned())
}

fn new_id() -> u64 {
    entropy::random_u64().max(1)
}

/// A full disk must not stop the uploads that would free it, so the stored id then stays.
async fn persist_new_id(
    bucket: &Bucket,
    holder: &mut TokenHolder,
    stored: Option<WriterToken>,
) -> u64 {
    let (id, own) = (new_id(), stored.filter(|token| holder.knows(*token)));
    let (origin, ids) = (Arc::clone(&bucket.origin), holder.add_id(id, stored));
    let is_persisted = blocking::spawn(move || origin.persist_ids(ids)).await.unwrap_or(false);
    own.filter(|_| !is_persisted).map_or(id, |token| token.id)
}
