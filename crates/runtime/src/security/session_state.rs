//! Whether a session has ended, and how the task that serves it waits for that.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::credential::CredentialKind;

/// Why a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// Its credential was removed or changed, or is no longer trusted.
    Revoked(CredentialKind),
    /// Its credential has expired.
    Expired(CredentialKind),
}

impl SessionEnd {
    /// Whether the connection has to close. A client whose bearer token has expired may still
    /// re-authenticate with a new one (KIP-368), and can do nothing else.
    pub fn is_final(self) -> bool {
        self != Self::Expired(CredentialKind::BearerToken)
    }
}

impl fmt::Display for SessionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revoked(CredentialKind::Password) => {
                f.write_str("the password was changed or the user was removed")
            }
            Self::Revoked(kind) => write!(f, "the {kind} was revoked"),
            Self::Expired(kind) => write!(f, "the {kind} has expired"),
        }
    }
}

/// Shared by the registry of sessions, which writes it, and the task that serves the session.
#[derive(Debug, Default)]
pub(super) struct SessionState {
    /// Whether `end` is set, so that requests take no lock.
    has_ended: AtomicBool,
    end: Mutex<Option<SessionEnd>>,
    /// Stays set after a wake-up, so that a watch registers it only once.
    waker: Mutex<Option<Waker>>,
}

impl SessionState {
    pub(super) fn end(&self) -> Option<SessionEnd> {
        if self.has_ended.load(Ordering::Acquire) { *self.end.lock() } else { None }
    }

    /// Ends the session, or resumes it with `None`. A final end stays. Returns whether it was set.
    pub(super) fn set(&self, new: Option<SessionEnd>) -> bool {
        let mut end = self.end.lock();
        if end.is_some_and(SessionEnd::is_final) {
            return false;
        }
        *end = new;
        self.has_ended.store(new.is_some(), Ordering::Release);
        drop(end);
        if let Some(waker) = &*self.waker.lock() {
            waker.wake_by_ref();
        }
        true
    }
}

/// Waits for the end of a session. Only one task at a time may watch a session. The default
/// watches none, and waits for ever.
#[derive(Debug, Default)]
pub struct SessionWatch {
    state: Option<Arc<SessionState>>,
    registered: Option<Waker>,
}

impl SessionWatch {
    pub(super) fn new(state: Arc<SessionState>) -> Self {
        Self { state: Some(state), registered: None }
    }

    /// Why the session has ended; `None` while it is valid. Costs one atomic load.
    #[inline]
    pub fn end(&self) -> Option<SessionEnd> {
        self.state.as_ref()?.end()
    }

    /// Waits until the session has ended. Each poll costs one atomic load.
    pub async fn ended(&mut self) -> SessionEnd {
        poll_fn(|context| self.poll_end(context).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Waits for an end that [is final](SessionEnd::is_final).
    pub async fn ended_finally(&mut self) -> SessionEnd {
        poll_fn(|context| {
            self.poll_end(context).filter(|end| end.is_final()).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// As [`Self::end`], and wakes the task when that changes.
    #[inline]
    pub fn poll_end(&mut self, context: &Context<'_>) -> Option<SessionEnd> {
        let state = self.state.as_ref()?;
        if !self.registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            *state.waker.lock() = Some(context.waker().clone());
            self.registered = Some(context.waker().clone());
        }
        state.end()
    }
}
