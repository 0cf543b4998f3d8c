//! What every way of authenticating shares: the throttle for passwords and the audit of failures.

use std::fmt::Display;
use std::net::IpAddr;

use super::audit::{AuditLog, AuthenticationFailure};
use super::password_throttle::{PasswordAttempt, PasswordPermit, PasswordThrottle};

/// Why a password was not checked.
pub const THROTTLED: &str = "too many wrong passwords from this address; retry later";
/// The mechanism of a client that chose none that is valid.
pub const UNKNOWN_MECHANISM: &str = "unknown";

/// Guards the authentication of one client.
#[derive(Clone, Copy, Debug)]
pub struct AuthenticationGuard<'a> {
    /// Records failures.
    pub audit: &'a AuditLog,
    /// Limits wrong passwords.
    pub throttle: &'a PasswordThrottle,
    /// The name of the client's listener.
    pub listener: &'a str,
    /// The client's address.
    pub address: IpAddr,
}

impl<'a> AuthenticationGuard<'a> {
    /// Waits until a password may be checked. None, and a failure in the audit log, if it must not
    /// be.
    pub async fn permit(
        &self,
        mechanism: &'static str,
        attempt: PasswordAttempt<'_>,
    ) -> Option<PasswordPermit<'a>> {
        let permit = self.throttle.acquire(self.address, attempt).await;
        if permit.is_none() {
            self.failed(mechanism, Some(attempt.user), &THROTTLED);
        }
        permit
    }

    /// Records a failure. The arguments are those of [`AuthenticationFailure`].
    pub fn failed(&self, mechanism: &'static str, user: Option<&str>, reason: &dyn Display) {
        let Self { address, listener, .. } = *self;
        let failure = AuthenticationFailure { address, listener, mechanism, user, reason };
        self.audit.authentication_failed(&failure);
    }
}
