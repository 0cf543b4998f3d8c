//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), server and client.
//!
//! As in Kafka, the password is hashed as its plain UTF-8 bytes, without SASLprep, and errors are
//! reported by Kafka's error codes, not by `e=…`.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

use super::SaslError;
use super::names::{escape, unescape};

/// The minimum iteration count of a credential, as in Kafka.
pub const MIN_ITERATIONS: u32 = 4096;
/// The maximum iteration count that a client accepts, so that a server cannot keep it busy for
/// minutes.
const MAX_CLIENT_ITERATIONS: u32 = 1_000_000;

/// The number of random bytes from which a salt is derived.
const SALT_SOURCE_BYTES: usize = 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the SASL mechanism name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the number used in Kafka's messages and records.
    pub fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Looks up a mechanism by its number.
    pub fn of_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.id() == id)
    }

    /// Looks up a mechanism by its case-sensitive name.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn sign(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text).as_ref().to_vec()
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    /// Computes the salted password (`Hi` in RFC 5802).
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = self.hash(b"");
        // Credentials and challenges with fewer than `MIN_ITERATIONS` were rejected earlier.
        let iterations = std::num::NonZeroU32::new(iterations).unwrap_or(std::num::NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// The data that a server stores to verify a password. It is not enough to authenticate with.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    /// H(HMAC(salted password, "Client Key")).
    pub stored_key: Vec<u8>,
    /// HMAC(salted password, "Server Key").
    pub server_key: Vec<u8>,
    /// The number of hash iterations.
    pub iterations: u32,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl ScramCredential {
    /// Derives the credential from a salted password, the form in which AlterUserScramCredentials
    /// sends passwords.
    pub fn of_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        let client_key = mechanism.sign(salted_password, b"Client Key");
        Self {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key),
            server_key: mechanism.sign(salted_password, b"Server Key"),
            iterations,
        }
    }
}

/// A random salt for a new credential, in the format of Kafka's tools.
pub fn salt() -> Result<Vec<u8>, SaslError> {
    let mut random = [0u8; SALT_SOURCE_BYTES];
    SystemRandom::new().fill(&mut random).map_err(|_| SaslError::NoEntropy)?;
    Ok(salt_of(&random))
}

/// Formats 130 random bits as a base-36 number.
pub(super) fn salt_of(random: &[u8]) -> Vec<u8> {
    let mut number: Vec<u8> = random.iter().copied().take(SALT_SOURCE_BYTES).collect();
    if let Some(first) = number.first_mut() {
        *first &= 3;
    }
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let value = rest << 8 | u32::from(*byte);
            // Both casts are lossless, since the remainder is below 36.
            *byte = (value / 36) as u8;
            rest = value % 36;
        }
        digits.extend(char::from_digit(rest, 36).map(|digit| digit as u8));
    }
    digits.reverse();
    digits
}

/// The client's first message, which names the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFirst {
    /// The user, or the id of a delegation token.
    pub user: String,
    /// Whether the user is the id of a delegation token (KIP-48).
    pub is_token: bool,
    nonce: String,
    /// `n,a=…,`, which the client's last message repeats.
    header: String,
    /// Everything after the header.
    bare: String,
}

impl ClientFirst {
    /// Reads `n,[a=authzid],[m=…,]n=user,r=nonce[,extensions]`.
    ///
    /// # Errors
    /// When the message is malformed, requires channel binding or an unknown extension, or its
    /// authorization id is not the user.
    pub fn read(message: &[u8]) -> Result<Self, SaslError> {
        let malformed = SaslError::Malformed;
        let text = std::str::from_utf8(message).map_err(|_| malformed("not UTF-8"))?;
        let rest = text.strip_prefix("n,").ok_or(malformed("channel binding is not supported"))?;
        let (identity, bare) = rest.split_once(',').ok_or(malformed("no user"))?;
        let header = text.get(..text.len() - bare.len()).unwrap_or_default().to_owned();
        let mut fields = bare.split(',');
        let mut field = fields.next().unwrap_or_default();
        if field.starts_with("m=") {
            return Err(malformed("a mandatory extension is not supported"));
        }
        let user = unescape(field.strip_prefix("n=").ok_or(malformed("no user"))?)
            .filter(|user| !user.is_empty())
            .ok_or(malformed("the user name is empty or badly escaped"))?;
        field = fields.next().unwrap_or_default();
        let nonce = field.strip_prefix("r=").filter(|nonce| !nonce.is_empty());
        let nonce = nonce.ok_or(malformed("no nonce"))?.to_owned();
        let is_token = fields.any(|extension| extension == "tokenauth=true");
        if !identity.is_empty() {
            let identity = identity.strip_prefix("a=").ok_or(malformed("bad authorization id"))?;
            if unescape(identity).as_deref() != Some(&user) {
                return Err(SaslError::OtherIdentity);
            }
        }
        Ok(Self { user, is_token, nonce, header, bare: bare.to_owned() })
    }
}

/// The server's side of an exchange, after the challenge.
#[derive(Debug)]
pub struct ScramServer {
    mechanism: ScramMechanism,
    credential: ScramCredential,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// `client-first-bare,server-first`.
    exchanged: String,
}

impl ScramServer {
    /// Responds to the first message with the salt and the iteration count. For an unknown user,
    /// `credential` is a [decoy](super::decoy). `nonce` is a new [`nonce`](super::nonce).
    pub fn challenge(
        mechanism: ScramMechanism,
        first: &ClientFirst,
        credential: ScramCredential,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let salt = BASE64.encode(&credential.salt);
        let response = format!("r={nonce},s={salt},i={}", credential.iterations);
        let exchanged = format!("{},{response}", first.bare);
        let (header, client_nonce) = (first.header.clone(), first.nonce.clone());
        let server = Self { mechanism, credential, header, client_nonce, nonce, exchanged };
        (server, response.into_bytes())
    }

    /// Verifies the client's proof and returns the server's own.
    ///
    /// # Errors
    /// When the password is wrong, or the message does not belong to this exchange.
    pub fn finish(self, message: &[u8]) -> Result<Vec<u8>, SaslError> {
        let malformed = SaslError::Malformed;
        let text = std::str::from_utf8(message).map_err(|_| malformed("not UTF-8"))?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or(malformed("no proof"))?;
        let mut fields = without_proof.split(',');
        let binding = fields.next().and_then(|field| field.strip_prefix("c="));
        if binding != Some(&BASE64.encode(&self.header)) {
            return Err(malformed("the channel binding does not match the first message"));
        }
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        // librdkafka before 2.6.1 repeats its own part in front of the whole nonce.
        let repeated = nonce.and_then(|nonce| nonce.strip_suffix(&self.nonce));
        if !repeated.is_some_and(|part| part.is_empty() || part == self.client_nonce) {
            return Err(malformed("the nonce belongs to another exchange"));
        }
        let proof = BASE64.decode(proof).map_err(|_| malformed("the proof is not base64"))?;
        let exchanged = format!("{},{without_proof}", self.exchanged);
        let credential = &self.credential;
        let signature = self.mechanism.sign(&credential.stored_key, exchanged.as_bytes());
        let client_key = combine(&proof, &signature);
        let is_right = self.mechanism.hash(&client_key).ct_eq(&credential.stored_key);
        if !(bool::from(is_right) && proof.len() == signature.len()) {
            return Err(SaslError::InvalidCredentials);
        }
        let signature = self.mechanism.sign(&credential.server_key, exchanged.as_bytes());
        Ok(format!("v={}", BASE64.encode(signature)).into_bytes())
    }
}

fn combine(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

/// The client's side of an exchange.
pub struct ScramClient {
    mechanism: ScramMechanism,
    password: String,
    bare: String,
    nonce: String,
    server_signature: Vec<u8>,
}

impl fmt::Debug for ScramClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramClient").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl ScramClient {
    /// Starts an exchange. Returns the client's state and its first message. `nonce` is a new
    /// [`nonce`](super::nonce).
    pub fn begin(
        mechanism: ScramMechanism,
        user: &str,
        password: &str,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        Self::begin_with(mechanism, user, password, nonce, "")
    }

    /// Like [`ScramClient::begin`], with a delegation token: its id is the user, and its
    /// base64-encoded secret is the password.
    pub fn begin_by_token(
        mechanism: ScramMechanism,
        id: &str,
        secret: &str,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        Self::begin_with(mechanism, id, secret, nonce, ",tokenauth=true")
    }

    fn begin_with(
        mechanism: ScramMechanism,
        user: &str,
        password: &str,
        nonce: &str,
        extension: &str,
    ) -> (Self, Vec<u8>) {
        let bare = format!("n={},r={nonce}{extension}", escape(user));
        let first = format!("n,,{bare}").into_bytes();
        let (password, nonce) = (password.to_owned(), nonce.to_owned());
        (Self { mechanism, password, bare, nonce, server_signature: Vec::new() }, first)
    }

    /// Responds to the server's challenge with a proof that the client knows the password.
    ///
    /// # Errors
    /// When the challenge is malformed, or its number of iterations is too small or too large.
    pub fn prove(&mut self, challenge: &[u8]) -> Result<Vec<u8>, SaslError> {
        let malformed = SaslError::Malformed;
        let challenge = std::str::from_utf8(challenge).map_err(|_| malformed("not UTF-8"))?;
        let mut fields = challenge.split(',');
        let mut field = |name: &str| fields.next().and_then(|field| field.strip_prefix(name));
        let nonce = field("r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let nonce =
            nonce.ok_or(malformed("the server's nonce does not start with the client's"))?;
        let salt = field("s=").and_then(|salt| BASE64.decode(salt).ok());
        let salt = salt.ok_or(malformed("no salt"))?;
        let iterations = field("i=").and_then(|count| count.parse::<u32>().ok());
        let iterations = iterations
            .filter(|count| (MIN_ITERATIONS..=MAX_CLIENT_ITERATIONS).contains(count))
            .ok_or(malformed("the server requests too few or too many iterations"))?;
        let salted = self.mechanism.salted_password(&self.password, &salt, iterations);
        let without_proof = format!("c=biws,r={nonce}");
        let exchanged = format!("{},{challenge},{without_proof}", self.bare);
        let client_key = self.mechanism.sign(&salted, b"Client Key");
        let stored_key = self.mechanism.hash(&client_key);
        let signature = self.mechanism.sign(&stored_key, exchanged.as_bytes());
        let server_key = self.mechanism.sign(&salted, b"Server Key");
        self.server_signature = self.mechanism.sign(&server_key, exchanged.as_bytes());
        let proof = BASE64.encode(combine(&client_key, &signature));
        Ok(format!("{without_proof},p={proof}").into_bytes())
    }

    /// Checks the server's proof that it knows the password too.
    pub fn finish(self, message: &[u8]) -> Result<(), SaslError> {
        let signature = message.strip_prefix(b"v=").and_then(|text| BASE64.decode(text).ok());
        let signature = signature.unwrap_or_default();
        if !signature.is_empty() && bool::from(signature.ct_eq(&self.server_signature)) {
            return Ok(());
        }
        Err(SaslError::ServerNotProven)
    }
}

#[cfg(test)]
mod tests {
    use super::super::decoy::{CredentialShape, DecoyKey};
    use super::*;

    fn credential(mechanism: ScramMechanism, password: &str) -> ScramCredential {
        let salted = mechanism.salted_password(password, b"salt", MIN_ITERATIONS);
        ScramCredential::of_salted_password(mechanism, &salted, b"salt", MIN_ITERATIONS)
    }

    /// Runs a whole exchange. `change` may alter the client's last message.
    fn exchange(
        mechanism: ScramMechanism,
        known: Option<&str>,
        password: &str,
        change: impl Fn(String) -> String,
    ) -> Result<(), SaslError> {
        let (mut client, first) = ScramClient::begin(mechanism, "a,b=c", password, "here=");
        let first = ClientFirst::read(&first)?;
        assert_eq!(first.user, "a,b=c");
        let decoy = DecoyKey::new(b"secret").credential(mechanism, "a", CredentialShape::default());
        let credential = known.map_or(decoy, |password| credential(mechanism, password));
        let (server, challenge) = ScramServer::challenge(mechanism, &first, credential, "there");
        let proof = String::from_utf8(client.prove(&challenge)?).unwrap();
        client.finish(&server.finish(change(proof).as_bytes())?)
    }

    /// The example from RFC 7677, which checks interoperability with third-party clients.
    #[test]
    fn the_example_of_the_standard_holds() {
        let mechanism = ScramMechanism::Sha256;
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = mechanism.salted_password("pencil", &salt, 4096);
        let credential = ScramCredential::of_salted_password(mechanism, &salted, &salt, 4096);
        let stored = BASE64.encode(&credential.stored_key);
        assert_eq!(stored, "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        let server = BASE64.encode(&credential.server_key);
        assert_eq!(server, "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=");
        let first = ClientFirst::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (exchange, challenge) = ScramServer::challenge(mechanism, &first, credential, nonce);
        let expected: &[u8] = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        assert_eq!(challenge, expected);
        let proof = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let response = exchange.finish(proof).unwrap();
        assert_eq!(response, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn only_the_correct_password_authenticates() {
        for mechanism in ScramMechanism::ALL {
            let same = |text| text;
            assert_eq!(exchange(mechanism, Some("pässword"), "pässword", same), Ok(()));
            let wrong = exchange(mechanism, Some("pässword"), "password", same);
            assert_eq!(wrong, Err(SaslError::InvalidCredentials));
            let unknown = exchange(mechanism, None, "password", same);
            assert_eq!(unknown, Err(SaslError::InvalidCredentials));
        }
    }

    /// A recorded proof cannot be replayed in another exchange (CVE-2024-56128).
    #[test]
    fn a_proof_belongs_to_its_exchange() {
        let changes: [fn(String) -> String; 3] = [
            |text| text.replace("there", "elsewhere"),
            |text| text.replace("c=biws", "c=eSws"),
            |text| text.replace("r=here=", "r="),
        ];
        for change in changes {
            let outcome = exchange(ScramMechanism::Sha256, Some("x"), "x", change);
            assert!(matches!(outcome, Err(SaslError::Malformed(_))), "{outcome:?}");
        }
    }

    /// Applications with an older librdkafka depend on this.
    #[test]
    fn a_client_may_repeat_its_part_of_the_nonce() {
        let twice = |text: String| text.replace("r=here=", "r=here=here=");
        let outcome = exchange(ScramMechanism::Sha256, Some("x"), "x", twice);
        // The nonce is accepted, but the proof was computed for a different message.
        assert_eq!(outcome, Err(SaslError::InvalidCredentials));
    }

    /// A client must not be able to act as another user.
    #[test]
    fn bad_first_messages_are_rejected() {
        assert_eq!(ClientFirst::read(b"n,a=bob,n=alice,r=x"), Err(SaslError::OtherIdentity));
        assert!(ClientFirst::read(b"n,a=alice,n=alice,r=x").is_ok());
        assert!(ClientFirst::read(b"n,,n=id,r=x,tokenauth=true").unwrap().is_token);
        let broken: [&[u8]; 8] = [
            b"",
            b"n,,",
            b"p=tls,,n=a,r=x",
            b"n,,m=1,n=a,r=x",
            b"n,,n=,r=x",
            b"n,,n=a=,r=x",
            b"n,,n=a",
            b"n,,n=a,r=",
        ];
        for message in broken {
            let read = ClientFirst::read(message);
            assert!(matches!(read, Err(SaslError::Malformed(_))), "{message:?}: {read:?}");
        }
    }
}
