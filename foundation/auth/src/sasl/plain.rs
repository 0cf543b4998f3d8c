//! PLAIN (RFC 4616): one message with the user and password. Without TLS, both can be read in
//! transit.

use subtle::ConstantTimeEq;

use super::SaslError;

/// The client's message.
#[derive(Clone, PartialEq, Eq)]
pub struct PlainLogin<'a> {
    pub user: &'a str,
    password: &'a str,
}

impl std::fmt::Debug for PlainLogin<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PlainLogin").field("user", &self.user).finish_non_exhaustive()
    }
}

impl<'a> PlainLogin<'a> {
    /// Reads `authzid NUL user NUL password`.
    ///
    /// # Errors
    /// When the message does not have these three parts, the user or the password is empty, or the
    /// authorization id is another user.
    pub fn read(message: &'a [u8]) -> Result<Self, SaslError> {
        let text = std::str::from_utf8(message).map_err(|_| SaslError::Malformed("not UTF-8"))?;
        let mut parts = text.split('\0');
        let (Some(identity), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(SaslError::Malformed("PLAIN has three parts, separated by zero bytes"));
        };
        if user.is_empty() {
            return Err(SaslError::Missing("username"));
        }
        if password.is_empty() {
            return Err(SaslError::Missing("password"));
        }
        if !identity.is_empty() && identity != user {
            return Err(SaslError::OtherIdentity);
        }
        Ok(Self { user, password })
    }

    /// Compares the password with that of the user, which is `None` if the user does not exist.
    /// Both cases take the same time.
    pub fn check(&self, password: Option<&str>) -> Result<(), SaslError> {
        // Digests have equal lengths, so the time does not depend on the lengths of the passwords.
        let digest = |text: &str| ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
        let is_same = digest(self.password).as_ref().ct_eq(digest(password.unwrap_or("")).as_ref());
        if bool::from(is_same) && password.is_some() {
            return Ok(());
        }
        Err(SaslError::InvalidCredentials)
    }
}

/// Builds the client's message.
pub fn login(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_correct_password_authenticates() {
        let message = login("alice", "pencil");
        let login = PlainLogin::read(&message).unwrap();
        assert_eq!(login.user, "alice");
        assert_eq!(login.check(Some("pencil")), Ok(()));
        for wrong in [Some("pen"), Some("Pencil"), Some(""), None] {
            assert_eq!(login.check(wrong), Err(SaslError::InvalidCredentials), "{wrong:?}");
        }
        assert_eq!(PlainLogin::read(b"bob\0alice\0x"), Err(SaslError::OtherIdentity));
        assert!(PlainLogin::read(b"alice\0alice\0x").is_ok());
        assert_eq!(PlainLogin::read(b"\0\0x"), Err(SaslError::Missing("username")));
        assert_eq!(PlainLogin::read(b"\0alice\0"), Err(SaslError::Missing("password")));
        for broken in [&b"alice\0x"[..], b"\0alice\0x\0", b"\0\xff\0x"] {
            assert!(matches!(PlainLogin::read(broken), Err(SaslError::Malformed(_))));
        }
    }

    #[test]
    fn the_password_is_not_displayed() {
        let message = login("alice", "pencil");
        let displayed = format!("{:?}", PlainLogin::read(&message).unwrap());
        assert!(displayed.contains("alice") && !displayed.contains("pencil"), "{displayed}");
    }
}
