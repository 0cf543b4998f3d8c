//! Certificates for tests, created with openssl.

use std::path::PathBuf;
use std::process::Command;

/// A test CA. Its own certificate is in `ca.pem`.
pub struct Authority {
    directory: tempfile::TempDir,
}

/// A key on the curve P-256.
pub const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    /// Creates a new CA.
    pub fn new() -> Self {
        let authority = Self { directory: tempfile::tempdir().unwrap() };
        authority.openssl(&format!(
            "req -x509 -newkey {P256} -nodes -keyout ca.key -out ca.pem -days 30 -subj \
             /CN=authority"
        ));
        authority
    }

    /// Returns the path of a file in the CA's directory.
    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    /// Reads a file in the CA's directory.
    pub fn read(&self, file: &str) -> Vec<u8> {
        std::fs::read(self.path(file)).unwrap()
    }

    /// Runs openssl in the CA's directory.
    pub fn openssl(&self, arguments: &str) {
        let output = Command::new("openssl")
            .args(arguments.split_whitespace())
            .current_dir(self.directory.path())
            .output()
            .expect("openssl is installed");
        assert!(output.status.success(), "openssl {arguments}: {output:?}");
    }

    /// Creates a key and a certificate, `one.key` and `one.pem`, and returns both. `key` is for
    /// openssl's `-newkey`, such as [`P256`] or `rsa:2048`, and `names` is a list such as
    /// `DNS:a.example,IP:127.0.0.1`.
    pub fn issue(&self, key: &str, subject: &str, names: &str) -> (Vec<u8>, Vec<u8>) {
        self.openssl(&format!(
            "req -newkey {key} -nodes -keyout one.key -out one.csr -subj {subject} -addext \
             subjectAltName={names}"
        ));
        self.openssl(
            "x509 -req -in one.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out one.pem -days 30 \
             -copy_extensions copy",
        );
        (self.read("one.key"), self.read("one.pem"))
    }
}
