//! Reads Java's JKS and JCEKS stores. Numbers are big-endian.
//!
//! ```text
//! store        magic u32, version u32, count u32, entries, SHA-1(password, phrase, all before)
//! entry        kind u32, alias text, date u64, then by kind:
//!                1  encrypted key bytes, count u32, certificates
//!                2  certificate
//!                3  a secret key as a serialized Java object (not supported)
//! certificate  type text (from version 2), DER bytes
//! text, bytes  length u16 or u32, content
//! ```

use openssl::sha::sha1;
use rustls::pki_types::CertificateDer;
use subtle::ConstantTimeEq as _;

use super::encryption::{IterationBudget, utf16};
use super::store_entries::{KeyEntry, StoreEntries, StoredKey};
use super::store_error::StoreError;

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
/// The constant that the format mixes into its checksum.
const CHECKSUM_PHRASE: &[u8] = b"Mighty Aphrodite";

/// Reads a store. Without a password its integrity is not checked, as in Java.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    budget: IterationBudget,
) -> Result<StoreEntries, StoreError> {
    let mut reader = JksReader(bytes);
    let entries = reader.entries(budget).ok_or(StoreError::Jks)?;
    let (content, _) = bytes.split_at(bytes.len() - reader.0.len());
    let expected = reader.take(20).ok_or(StoreError::Jks)?;
    if let Some(password) = password {
        let actual = sha1(&[&utf16(password)[..], CHECKSUM_PHRASE, content].concat());
        if !bool::from(actual[..].ct_eq(expected)) {
            return Err(StoreError::WrongPassword);
        }
    }
    Ok(entries)
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn entries(&mut self, budget: IterationBudget) -> Option<StoreEntries> {
        let (_magic, version) = (self.number()?, self.number()?);
        if !matches!(version, 1 | 2) {
            return None;
        }
        let mut entries = StoreEntries::new(budget);
        for _ in 0..self.number()? {
            let (kind, alias, _date) = (self.number()?, self.text()?, self.take(8)?);
            match kind {
                PRIVATE_KEY => {
                    let key = StoredKey::Encrypted(self.bytes()?.to_vec());
                    let chain = (0..self.number()?).map(|_| self.certificate(version));
                    let chain = chain.collect::<Option<Vec<_>>>()?;
                    entries.trusted.extend(chain.first().cloned());
                    let alias = String::from_utf8_lossy(alias).into_owned();
                    entries.keys.push(KeyEntry { alias, key, chain });
                }
                TRUSTED_CERTIFICATE => entries.trusted.push(self.certificate(version)?),
                _ => return None,
            }
        }
        Some(entries)
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version == 2 {
            self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length.try_into().ok()?)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
