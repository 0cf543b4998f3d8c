//! Reads PKCS12 stores (RFC 7292).
//!
//! OpenSSL's `PKCS12_parse` is not enough for Java's stores: it has one password for store and key,
//! requires a MAC, returns one key, and drops the attribute that marks trusted certificates.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::asn1::Asn1;
use super::encryption::{IterationBudget, decrypt, verify_mac};
use super::store_entries::{KeyEntry, StoreEntries, StoredKey};
use super::store_error::StoreError;

const DATA: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x07\x01";
const ENCRYPTED_DATA: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x07\x06";
const KEY_BAG: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x0A\x01\x01";
const ENCRYPTED_KEY_BAG: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x0A\x01\x02";
const CERTIFICATE_BAG: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x0A\x01\x03";
const FRIENDLY_NAME: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x09\x14";
const LOCAL_KEY_ID: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x09\x15";
/// Java's attribute for trusted certificates.
const TRUSTED_KEY_USAGE: &[u8] = b"\x60\x86\x48\x01\x86\xF9\x66\xAD\xCA\x7B\x01\x01";
/// Each key is matched with all certificates and gets a copy of one.
const MAX_KEYS: usize = 64;

/// A key or certificate with the attributes that pair them.
struct Bag<T> {
    content: T,
    key_id: Option<Vec<u8>>,
    alias: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<Bag<StoredKey>>,
    certificates: Vec<Bag<CertificateDer<'static>>>,
}

/// Reads a store. Without a password its integrity is not checked, as in Java, and encrypted
/// certificates are tried with the empty password.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    mut budget: IterationBudget,
) -> Result<StoreEntries, StoreError> {
    const MALFORMED: StoreError = StoreError::MalformedPkcs12;
    let store = Asn1::parse(bytes).ok_or(MALFORMED)?;
    let content = store.at(&[1]).and_then(plain_data).ok_or(MALFORMED)?;
    if let (Some(password), Some(mac)) = (password, store.at(&[2])) {
        let is_intact = verify_mac(mac, password, &content, &mut budget);
        if !is_intact.ok_or(StoreError::UnknownEncryption)? {
            return Err(StoreError::WrongPassword);
        }
    }
    let mut bags = Bags::default();
    for part in Asn1::parse(&content).ok_or(MALFORMED)?.fields() {
        let list = match encrypted_data(part) {
            Some((algorithm, data)) => {
                let list = decrypt(algorithm, password.unwrap_or_default(), &data, &mut budget)?;
                list.ok_or(match password {
                    Some(_) => StoreError::WrongPassword,
                    None => StoreError::PasswordNeeded,
                })?
            }
            None => plain_data(part).and_then(|data| Asn1::parse(&data)).ok_or(MALFORMED)?,
        };
        list.fields().iter().try_for_each(|bag| bags.add(bag)).ok_or(MALFORMED)?;
    }
    Ok(bags.into_entries(budget))
}

impl<T> Bag<T> {
    fn new(content: T, bag: &Asn1) -> Self {
        let attribute = |name: &[u8]| {
            let is_named = |one: &&Asn1| one.at(&[0]).and_then(Asn1::oid) == Some(name);
            Some(bag.at(&[2])?.fields().iter().find(is_named)?.at(&[1, 0])?.octets())
        };
        Self {
            content,
            key_id: attribute(LOCAL_KEY_ID),
            alias: attribute(FRIENDLY_NAME),
            is_trusted: attribute(TRUSTED_KEY_USAGE).is_some(),
        }
    }
}

impl Bags {
    fn add(&mut self, bag: &Asn1) -> Option<()> {
        let value = bag.at(&[1, 0])?;
        match bag.at(&[0])?.oid()? {
            KEY_BAG => {
                let key = StoredKey::Plain(PrivateKeyDer::Pkcs8(value.encode().into()));
                self.keys.push(Bag::new(key, bag));
            }
            ENCRYPTED_KEY_BAG => {
                self.keys.push(Bag::new(StoredKey::Encrypted(value.encode()), bag))
            }
            CERTIFICATE_BAG => {
                let certificate = CertificateDer::from(value.at(&[1, 0])?.octets());
                self.certificates.push(Bag::new(certificate, bag));
            }
            // Secrets and revocation lists are ignored.
            _ => {}
        }
        (self.keys.len() <= MAX_KEYS).then_some(())
    }

    /// As in Java, the marked certificates and those of keys are trusted, but not the CAs in their
    /// chains. A store with neither is one of `openssl`, which marks nothing: all are trusted.
    fn into_entries(self, budget: IterationBudget) -> StoreEntries {
        let Self { keys, certificates } = self;
        let mut entries = StoreEntries::new(budget);
        let has_marks = !keys.is_empty()
            || certificates.iter().any(|one| one.is_trusted || one.key_id.is_some());
        let trusted = certificates.iter().filter(|one| {
            one.is_trusted || !has_marks || (keys.is_empty() && one.key_id.is_some())
        });
        entries.trusted = trusted.map(|one| one.content.clone()).collect();
        for key in keys {
            let all = || certificates.iter();
            let leaf = all()
                .find(|one| key.key_id.is_some() && one.key_id == key.key_id)
                .or_else(|| all().find(|one| key.alias.is_some() && one.alias == key.alias))
                .or(certificates.first());
            let chain = Vec::from_iter(leaf.map(|leaf| leaf.content.clone()));
            entries.trusted.extend(chain.iter().cloned());
            let alias = key.alias.unwrap_or_default();
            let units = alias.as_chunks::<2>().0.iter().map(|unit| u16::from_be_bytes(*unit));
            let alias = String::from_utf16_lossy(&units.collect::<Vec<_>>());
            entries.keys.push(KeyEntry { alias, key: key.content, chain });
        }
        entries.issuers = certificates.into_iter().map(|one| one.content).collect();
        entries
    }
}

/// The bytes of a `ContentInfo` that is not encrypted.
fn plain_data(info: &Asn1) -> Option<Vec<u8>> {
    (info.at(&[0])?.oid()? == DATA).then_some(info.at(&[1, 0])?).map(Asn1::octets)
}

/// Returns the algorithm and the bytes of an encrypted `ContentInfo`.
fn encrypted_data(info: &Asn1) -> Option<(&Asn1, Vec<u8>)> {
    let [_, algorithm, data] = info.at(&[1, 0, 1])?.fields() else { return None };
    (info.at(&[0])?.oid()? == ENCRYPTED_DATA).then(|| (algorithm, data.octets()))
}
