//! Password-based encryption of private keys and PKCS12 bags: PBES2 (RFC 8018), the schemes of
//! PKCS12 (RFC 7292), and Java's own two. Ciphers and hashes are OpenSSL's.

use std::sync::OnceLock;

use openssl::hash::{Hasher, MessageDigest};
use openssl::nid::Nid;
use openssl::pkcs5::pbkdf2_hmac;
use openssl::pkey::PKey;
use openssl::provider::Provider;
use openssl::sha::sha1;
use openssl::sign::Signer;
use openssl::symm::{self, Cipher};
use subtle::ConstantTimeEq as _;

use super::asn1::{Asn1, Tag};
use super::store_error::StoreError;

const PBES2: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x05\x0D";
const PBKDF2: &[u8] = b"\x2A\x86\x48\x86\xF7\x0D\x01\x05\x0C";
const JKS_PROTECTOR: &[u8] = b"\x2B\x06\x01\x04\x01\x2A\x02\x11\x01\x01";
const JCEKS_PROTECTOR: &[u8] = b"\x2B\x06\x01\x04\x01\x2A\x02\x13\x01";

const PKCS12_CIPHERS: [(&[u8], Nid); 6] = [
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x01", Nid::RC4),
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x02", Nid::RC4_40),
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x03", Nid::DES_EDE3_CBC),
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x04", Nid::DES_EDE_CBC),
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x05", Nid::RC2_CBC),
    (b"\x2A\x86\x48\x86\xF7\x0D\x01\x0C\x01\x06", Nid::RC2_40_CBC),
];
const PBES2_CIPHERS: [(&[u8], Nid); 4] = [
    (b"\x60\x86\x48\x01\x65\x03\x04\x01\x02", Nid::AES_128_CBC),
    (b"\x60\x86\x48\x01\x65\x03\x04\x01\x16", Nid::AES_192_CBC),
    (b"\x60\x86\x48\x01\x65\x03\x04\x01\x2A", Nid::AES_256_CBC),
    (b"\x2A\x86\x48\x86\xF7\x0D\x03\x07", Nid::DES_EDE3_CBC),
];
/// Ciphers that OpenSSL 3 has only in its legacy provider.
const LEGACY_CIPHERS: [Nid; 4] = [Nid::RC4, Nid::RC4_40, Nid::RC2_CBC, Nid::RC2_40_CBC];
/// Hashes, by their own identifiers and by those of their HMACs.
const HASHES: [(&[u8], Nid); 11] = [
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x05", Nid::MD5),
    (b"\x2B\x0E\x03\x02\x1A", Nid::SHA1),
    (b"\x60\x86\x48\x01\x65\x03\x04\x02\x04", Nid::SHA224),
    (b"\x60\x86\x48\x01\x65\x03\x04\x02\x01", Nid::SHA256),
    (b"\x60\x86\x48\x01\x65\x03\x04\x02\x02", Nid::SHA384),
    (b"\x60\x86\x48\x01\x65\x03\x04\x02\x03", Nid::SHA512),
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x07", Nid::SHA1),
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x08", Nid::SHA224),
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x09", Nid::SHA256),
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x0A", Nid::SHA384),
    (b"\x2A\x86\x48\x86\xF7\x0D\x02\x0B", Nid::SHA512),
];

/// The iterations of key derivation that reading one store may still spend.
#[derive(Clone, Copy, Debug)]
pub(super) struct IterationBudget(pub u32);

impl IterationBudget {
    fn spend(&mut self, count: &Asn1) -> Option<u32> {
        let count = count.number().filter(|count| *count > 0)?;
        self.0 = self.0.checked_sub(count)?;
        Some(count)
    }
}

/// What a key that PKCS12 derives is for (RFC 7292, B.3).
#[derive(Clone, Copy)]
enum KeyPurpose {
    Encryption = 1,
    InitializationVector = 2,
    Mac = 3,
}

struct KeyedCipher {
    cipher: Cipher,
    key: Vec<u8>,
    iv: Vec<u8>,
}

/// Decrypts an `EncryptedPrivateKeyInfo` to PKCS#8.
pub(super) fn decrypt_key(
    encrypted: &[u8],
    password: &str,
    budget: &mut IterationBudget,
) -> Result<Vec<u8>, StoreError> {
    let info = Asn1::parse(encrypted).ok_or(StoreError::MalformedKey)?;
    let [algorithm, data] = info.fields() else { return Err(StoreError::MalformedKey) };
    let key = if algorithm.at(&[0]).and_then(Asn1::oid) == Some(JKS_PROTECTOR) {
        decrypt_jks_key(&data.octets(), password)
    } else {
        match decrypt(algorithm, password, &data.octets(), budget) {
            Ok(key) => key.as_ref().map(Asn1::encode),
            Err(error) => {
                spend_all_counts(algorithm, budget).ok_or(error)?;
                decrypt_key_with_openssl(encrypted, password)
            }
        }
    };
    key.ok_or(StoreError::WrongKeyPassword)
}

/// Decrypts a `SEQUENCE` with the scheme of an `AlgorithmIdentifier`; `None` if the password is
/// wrong.
pub(super) fn decrypt(
    algorithm: &Asn1,
    password: &str,
    encrypted: &[u8],
    budget: &mut IterationBudget,
) -> Result<Option<Asn1>, StoreError> {
    let ciphers =
        keyed_ciphers(algorithm, password, budget).ok_or(StoreError::UnknownEncryption)?;
    Ok(ciphers.iter().find_map(|KeyedCipher { cipher, key, iv }| {
        let iv = cipher.iv_len().map(|_| &iv[..]);
        let plain = symm::decrypt(*cipher, key, iv, encrypted).ok()?;
        Asn1::parse(&plain).filter(|value| value.tag() == Tag::SEQUENCE)
    }))
}

/// Whether the `MacData` of a PKCS12 store matches its content; `None` if it is not supported.
pub(super) fn verify_mac(
    mac: &Asn1,
    password: &str,
    content: &[u8],
    budget: &mut IterationBudget,
) -> Option<bool> {
    let hash = MessageDigest::from_nid(lookup(&HASHES, mac.at(&[0, 0, 0])?)?)?;
    let (expected, salt) = (mac.at(&[0, 1])?.octets(), mac.at(&[1])?.octets());
    let iterations = mac.at(&[2]).map_or(Some(1), |count| budget.spend(count))?;
    for password in pkcs12_passwords(password) {
        let key = pkcs12_key(hash, KeyPurpose::Mac, &password, &salt, iterations, hash.size())?;
        let key = PKey::hmac(&key).ok()?;
        let actual = Signer::new(hash, &key).ok()?.sign_oneshot_to_vec(content).ok()?;
        if actual.ct_eq(&expected).into() {
            return Some(true);
        }
    }
    Some(false)
}

/// A password as Java's stores hash it.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn lookup(table: &[(&[u8], Nid)], identifier: &Asn1) -> Option<Nid> {
    let identifier = identifier.oid()?;
    table.iter().find(|(known, _)| *known == identifier).map(|(_, nid)| *nid)
}

/// Loads OpenSSL's legacy provider, once a store needs it. False if it is not installed.
fn load_legacy_provider() -> bool {
    static PROVIDERS: OnceLock<[Option<Provider>; 2]> = OnceLock::new();
    openssl::init();
    // The legacy provider finds its hashes in the default one only if that is loaded by name.
    let load = |name| Provider::try_load(None, name, true).ok();
    PROVIDERS.get_or_init(|| ["default", "legacy"].map(load)).iter().all(Option::is_some)
}

/// The cipher of a scheme, keyed with each encoding of the password.
fn keyed_ciphers(
    algorithm: &Asn1,
    password: &str,
    budget: &mut IterationBudget,
) -> Option<Vec<KeyedCipher>> {
    openssl::init();
    let [scheme, parameters] = algorithm.fields() else { return None };
    match scheme.oid()? {
        PBES2 => Some(vec![pbes2_cipher(parameters, password, budget)?]),
        JCEKS_PROTECTOR => Some(vec![jceks_cipher(parameters, password, budget)?]),
        _ => pkcs12_ciphers(lookup(&PKCS12_CIPHERS, scheme)?, parameters, password, budget),
    }
}

fn pbes2_cipher(
    parameters: &Asn1,
    password: &str,
    budget: &mut IterationBudget,
) -> Option<KeyedCipher> {
    let cipher = Cipher::from_nid(lookup(&PBES2_CIPHERS, parameters.at(&[1, 0])?)?)?;
    let iv = parameters.at(&[1, 1])?.octets();
    if parameters.at(&[0, 0])?.oid()? != PBKDF2 || cipher.iv_len() != Some(iv.len()) {
        return None;
    }
    let [salt, count, optional @ ..] = parameters.at(&[0, 1])?.fields() else { return None };
    // The key length may precede the hash.
    let hash = optional.iter().find_map(|field| field.at(&[0]));
    let hash = hash.map_or(Some(Nid::SHA1), |hash| lookup(&HASHES, hash))?;
    let (hash, iterations) = (MessageDigest::from_nid(hash)?, budget.spend(count)?);
    let mut key = vec![0; cipher.key_len()];
    pbkdf2_hmac(password.as_bytes(), &salt.octets(), iterations as usize, hash, &mut key).ok()?;
    Some(KeyedCipher { cipher, key, iv })
}

/// The schemes that Java 8 and OpenSSL 1 write by default.
fn pkcs12_ciphers(
    cipher: Nid,
    parameters: &Asn1,
    password: &str,
    budget: &mut IterationBudget,
) -> Option<Vec<KeyedCipher>> {
    if LEGACY_CIPHERS.contains(&cipher) && !load_legacy_provider() {
        return None;
    }
    let cipher = Cipher::from_nid(cipher)?;
    let [salt, count] = parameters.fields() else { return None };
    let (salt, iterations) = (salt.octets(), budget.spend(count)?);
    let keyed = |password: Vec<u8>| {
        let derive = |purpose, bytes| {
            pkcs12_key(MessageDigest::sha1(), purpose, &password, &salt, iterations, bytes)
        };
        let key = derive(KeyPurpose::Encryption, cipher.key_len())?;
        let iv = derive(KeyPurpose::InitializationVector, cipher.iv_len().unwrap_or(0))?;
        Some(KeyedCipher { cipher, key, iv })
    };
    pkcs12_passwords(password).into_iter().map(keyed).collect()
}

/// The encodings of a password in PKCS12. The standard one is UTF-16 with a terminator. Some tools
/// omit the terminator of an empty password, and OpenSSL 1.0 widens each byte of UTF-8.
fn pkcs12_passwords(password: &str) -> Vec<Vec<u8>> {
    let mut encodings = vec![[utf16(password), vec![0, 0]].concat()];
    if password.is_empty() {
        encodings.push(Vec::new());
    } else if !password.is_ascii() {
        encodings.push(password.bytes().chain([0]).flat_map(|byte| [0, byte]).collect());
    }
    encodings
}

/// Derives a key as in RFC 7292, B.2.
fn pkcs12_key(
    hash: MessageDigest,
    purpose: KeyPurpose,
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    key_bytes: usize,
) -> Option<Vec<u8>> {
    let block_bytes = hash.block_size();
    let fill = |text: &[u8]| {
        let bytes = text.len().div_ceil(block_bytes) * block_bytes;
        text.iter().copied().cycle().take(bytes).collect::<Vec<u8>>()
    };
    let mut input = [fill(salt), fill(password)].concat();
    let mut key = Vec::new();
    while key.len() < key_bytes {
        let first = [&vec![purpose as u8; block_bytes][..], &input].concat();
        let hashed = hash_repeatedly(hash, &first, &[], iterations)?;
        key.extend_from_slice(&hashed);
        // Each block of the input is increased by the repeated hash, and by one.
        let addend: Vec<u8> = hashed.iter().copied().cycle().take(block_bytes).collect();
        for block in input.chunks_mut(block_bytes) {
            let mut carry = 1;
            for (byte, added) in block.iter_mut().zip(&addend).rev() {
                [carry, *byte] =
                    (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
            }
        }
    }
    key.truncate(key_bytes);
    Some(key)
}

/// Hashes `first`, and then each result in turn, always followed by `suffix`.
fn hash_repeatedly(
    hash: MessageDigest,
    first: &[u8],
    suffix: &[u8],
    iterations: u32,
) -> Option<Vec<u8>> {
    let mut hasher = Hasher::new(hash).ok()?;
    let mut value = first.to_vec();
    for _ in 0..iterations {
        value.extend_from_slice(suffix);
        hasher.update(&value).ok()?;
        value.clear();
        value.extend_from_slice(&hasher.finish().ok()?);
    }
    Some(value)
}

/// JCEKS derives the key and the IV of Triple DES by MD5, from each half of the salt.
fn jceks_cipher(
    parameters: &Asn1,
    password: &str,
    budget: &mut IterationBudget,
) -> Option<KeyedCipher> {
    let [salt, count] = parameters.fields() else { return None };
    let (salt, iterations) = (<[u8; 8]>::try_from(salt.octets()).ok()?, budget.spend(count)?);
    let derive =
        |half: &[u8]| hash_repeatedly(MessageDigest::md5(), half, password.as_bytes(), iterations);
    let mut key = [derive(&salt[..4])?, derive(&salt[4..])?].concat();
    let iv = key.split_off(24);
    Some(KeyedCipher { cipher: Cipher::des_ede3_cbc(), key, iv })
}

/// JKS stores a salt, the key XORed with a chain of SHA-1 hashes, and a hash of the plain key.
fn decrypt_jks_key(protected: &[u8], password: &str) -> Option<Vec<u8>> {
    let password = utf16(password);
    let hash = |bytes: &[u8]| sha1(&[&password[..], bytes].concat());
    let (salt, rest) = protected.split_first_chunk::<20>()?;
    let (encrypted, expected) = rest.split_last_chunk::<20>()?;
    let stream = std::iter::successors(Some(hash(salt)), |block| Some(hash(block))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    bool::from(hash(&key)[..].ct_eq(&expected[..])).then_some(key)
}

/// Charges every number in the parameters of a scheme that only OpenSSL knows.
fn spend_all_counts(parameters: &Asn1, budget: &mut IterationBudget) -> Option<()> {
    if parameters.tag() == Tag::INTEGER {
        return budget.spend(parameters).map(drop);
    }
    parameters.fields().iter().try_for_each(|field| spend_all_counts(field, budget))
}

/// Handles the schemes that occur for keys only, such as PBES1 (OpenSSL 1.0's default) and scrypt.
fn decrypt_key_with_openssl(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    load_legacy_provider();
    if password.contains('\0') {
        return None;
    }
    let key = PKey::private_key_from_pkcs8_passphrase(encrypted, password.as_bytes()).ok()?;
    key.private_key_to_pkcs8().ok()
}
