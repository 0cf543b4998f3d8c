//! The users of a new cluster (`initial.users.file`). Without them, no one could authenticate to
//! add the first user.
//!
//! Each line of the file is `NAME:PASSWORD`. Empty lines and those that start with `#` are ignored.
//! The cluster's first active controller writes the users; later starts do not read the file, so it
//! can be removed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use milena_auth::sasl::scram::{MIN_ITERATIONS, ScramCredential, ScramMechanism};
use milena_auth::sasl::{SaslError, nonce};
use milena_cluster::configs::Secret;
use milena_protocol::metadata_record::{MetadataRecord, UserScramCredentialRecord};

/// The maximum number of initial users, who must fit into the cluster's first record batch.
const MAX_USERS: usize = 1000;
/// The permissions that the file must not have. Its group may read, because a Kubernetes Secret
/// belongs to root and to the pod's group.
const FORBIDDEN_MODE: u32 = 0o027;

/// A user with a password.
#[derive(Clone, Debug)]
pub struct InitialUser {
    pub name: String,
    pub password: Secret<String>,
}

/// Reads the users in a file.
///
/// # Errors
/// A human-readable message if the file cannot be read, is readable by others, or has a malformed
/// line.
pub fn read(path: &Path) -> Result<Vec<InitialUser>, String> {
    let named = |error: io::Error| {
        format!(
            "cannot read the initial users from {}: {error}; write one NAME:PASSWORD line for each \
             user, or remove initial.users.file",
            path.display()
        )
    };
    let file = File::open(path).map_err(named)?;
    let mode = file.metadata().map_err(named)?.permissions().mode();
    if mode & FORBIDDEN_MODE != 0 {
        let path = path.display();
        return Err(format!(
            "other users of this machine can read or change the passwords in {path}: run \
             `chmod 600 {path}`, or mount a Kubernetes Secret with `defaultMode: 0440` and an \
             `fsGroup`, and change the passwords if they may have been read"
        ));
    }
    let text = milena_auth::text::read_from(file).map_err(named)?;
    users(&text).map_err(|why| format!("{}: {why}", path.display()))
}

fn users(text: &str) -> Result<Vec<InitialUser>, String> {
    let mut users = Vec::new();
    let mut names = BTreeSet::new();
    for (index, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        let place = index + 1;
        let (name, password) = line
            .split_once(':')
            .map(|(name, password)| (name.trim(), password))
            .filter(|(name, password)| !name.is_empty() && !password.is_empty())
            .ok_or_else(|| format!("line {place} is not NAME:PASSWORD"))?;
        milena_auth::text::check_new_password(password)
            .map_err(|why| format!("line {place}: {why}"))?;
        if !names.insert(name) {
            return Err(format!("line {place} repeats the user name of an earlier line"));
        }
        let (name, password) = (name.to_owned(), Secret::new(password.to_owned()));
        users.push(InitialUser { name, password });
    }
    match users.len() {
        0 => Err("it contains no users; write one NAME:PASSWORD line for each user".to_owned()),
        1..=MAX_USERS => Ok(users),
        _ => Err(format!(
            "a cluster can have at most {MAX_USERS} initial users; add others with `milena user \
             add`"
        )),
    }
}

/// The records that add users, with a credential for each mechanism.
pub fn records(users: &[InitialUser]) -> Result<Vec<MetadataRecord>, SaslError> {
    let mut records = Vec::new();
    for user in users {
        for mechanism in ScramMechanism::ALL {
            let salt = nonce()?.into_bytes();
            let password = user.password.reveal();
            let salted = mechanism.salted_password(password, &salt, MIN_ITERATIONS);
            let ScramCredential { salt, stored_key, server_key, iterations } =
                ScramCredential::of_salted_password(mechanism, &salted, &salt, MIN_ITERATIONS);
            records.push(MetadataRecord::from(UserScramCredentialRecord {
                name: user.name.as_str().into(),
                mechanism: mechanism.id(),
                salt: salt.into(),
                stored_key: stored_key.into(),
                server_key: server_key.into(),
                iterations: i32::try_from(iterations).unwrap_or(i32::MAX),
            }));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_by_line() {
        let read = users("# first users\n\nadmin:a:b #c\nbob:x\n").unwrap();
        let displayed: Vec<_> =
            read.iter().map(|it| (&*it.name, &**it.password.reveal())).collect();
        assert_eq!(displayed, [("admin", "a:b #c"), ("bob", "x")]);
        assert_eq!(records(&read).unwrap().len(), 4, "one credential for each mechanism");
        for (bad, why) in [
            ("", "no user"),
            ("admin", "line 1 is not"),
            ("a:x\n:y", "line 2 is not"),
            ("a:", "line 1 is not"),
            ("a:x\nb:y ", "line 2: the password begins or ends with white space"),
            ("a: x", "white space"),
            ("a:x\na:y", "line 2 repeats"),
        ] {
            let error = users(bad).unwrap_err();
            assert!(error.contains(why), "{bad:?}: {error}");
        }
    }

    #[test]
    fn encoding_and_line_ends_do_not_change_the_users() {
        let text = "\u{feff}admin:pä\r  bob :x\r";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), bytes).unwrap();
            let users = read(file.path()).unwrap();
            let users: Vec<_> =
                users.iter().map(|it| (&*it.name, &**it.password.reveal())).collect();
            assert_eq!(users, [("admin", "pä"), ("bob", "x")]);
        }
    }

    #[test]
    fn a_file_that_others_may_read_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "admin:secret\n").unwrap();
        let with_mode = |mode| {
            std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            read(file.path())
        };
        for mode in [0o600, 0o440] {
            assert_eq!(with_mode(mode).unwrap().len(), 1);
        }
        for mode in [0o660, 0o604] {
            assert!(with_mode(mode).unwrap_err().contains("chmod 600"));
        }
    }
}
