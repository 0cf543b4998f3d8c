//! Messages that clients send before they are authenticated, and the files that configure
//! authentication.

use milena_auth::jaas::JaasConfig;
use milena_auth::sasl::decoy::DecoyKey;
use milena_auth::sasl::oauthbearer::{self, OAuthBearerLogin};
use milena_auth::sasl::plain::{self, PlainLogin};
use milena_auth::sasl::scram::{
    ClientFirst, MIN_ITERATIONS, ScramClient, ScramCredential, ScramMechanism, ScramServer,
};
use milena_auth::tls::{CertificateStore, Identity, subject};
use milena_auth::token::{KeySet, TokenRules, UnsafeUnsignedTokens};

use crate::input::FuzzInput;

/// A key set, and tokens that were signed with its keys.
const TOKENS: &str = include_str!("../../../foundation/auth/tests/fixtures/jose4j-tokens.txt");
/// An unencrypted PKCS12 truststore.
const OPEN_TRUST_STORE: &[u8] =
    include_bytes!("../../../foundation/auth/tests/fixtures/open-trust.p12");
const PRIVATE_KEY: &str = "-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n";
const CERTIFICATE: &[u8] = include_bytes!("../../../foundation/auth/tests/fixtures/authority.pem");
const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required // comment\n\
                    username=admin password='a\\101' /* more */ user_admin=\"a\\\"b\";";
/// The time at which the tokens are valid.
const TOKEN_TIME_MS: i64 = 1_500_000;
const MECHANISM: ScramMechanism = ScramMechanism::Sha256;
const SCRAM_FIRST: &[u8] = b"n,,n=alice,r=client";

/// Reads a message and returns whether it was accepted. Fails if it was wrongly accepted.
type ReadMessage = fn(&LoginState, &[u8]) -> Result<bool, String>;

/// The message readers, indexed by an input's message index.
const MESSAGES: [ReadMessage; 6] =
    [plain_login, scram_first, scram_proof, oauthbearer_login, signed_token, unsigned_token];
/// The file readers, indexed in the same way.
const FILES: [fn(&[u8]) -> bool; 5] = [
    |bytes| std::str::from_utf8(bytes).is_ok_and(|text| JaasConfig::read(text).is_ok()),
    |bytes| Identity::read(bytes, bytes).is_ok(),
    |bytes| CertificateStore::read(bytes).is_ok(),
    |bytes| subject(bytes).is_some(),
    |bytes| KeySet::read(bytes).is_ok(),
];

pub struct LoginState {
    keys: KeySet,
    rules: TokenRules,
    credential: ScramCredential,
    /// The only valid proof for [`SCRAM_FIRST`].
    proof: Vec<u8>,
}

impl LoginState {
    /// Creates the state of a server with the user `alice`, whose password is `pencil`.
    ///
    /// # Panics
    /// When the fixtures are broken.
    pub fn new() -> Self {
        let keys = TOKENS.lines().next().unwrap_or_default();
        let salted = MECHANISM.salted_password("pencil", b"salt", MIN_ITERATIONS);
        let credential =
            ScramCredential::of_salted_password(MECHANISM, &salted, b"salt", MIN_ITERATIONS);
        let mut state = Self {
            keys: KeySet::read(keys.as_bytes()).expect("the fixture is a key set"),
            rules: TokenRules::new("https://id.example".into(), vec!["kafka".into()]),
            credential,
            proof: Vec::new(),
        };
        let (mut client, _) = ScramClient::begin(MECHANISM, "alice", "pencil", "client");
        let challenge = state.challenge().expect("the message is valid").1;
        state.proof = client.prove(&challenge).expect("the challenge is valid");
        state
    }

    fn challenge(&self) -> Result<(ScramServer, Vec<u8>), String> {
        let first = ClientFirst::read(SCRAM_FIRST).map_err(|error| error.to_string())?;
        Ok(ScramServer::challenge(MECHANISM, &first, self.credential.clone(), "server"))
    }

    /// Returns valid messages as initial inputs.
    pub fn messages(&self) -> Vec<FuzzInput> {
        let unsigned = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImV4cCI6MjAwMH0.";
        let mut inputs = vec![
            (0, plain::login("alice", "pencil")),
            (0, b"alice\0alice\0pencil".to_vec()),
            (1, SCRAM_FIRST.to_vec()),
            (1, b"n,a=a=2Cb=3Dc,n=a=2Cb=3Dc,r=x=,tokenauth=true".to_vec()),
            (2, self.proof.clone()),
            (3, b"n,a=alice,\x01auth=Bearer a.b.c\x01host=h\x01\x01".to_vec()),
            (5, unsigned.into()),
        ];
        let tokens = TOKENS.lines().skip(1).take(9).filter_map(|line| line.rsplit(' ').next());
        inputs.extend(tokens.map(|token| (4, token.into())));
        inputs.extend(oauthbearer::login("a.b.c", [("key", "value")]).map(|login| (3, login)));
        inputs
            .into_iter()
            .map(|(message_index, bytes)| FuzzInput { message_index, bytes })
            .collect()
    }

    /// Reads a message as a server does. Returns whether it was accepted.
    ///
    /// # Errors
    /// When it was accepted wrongly.
    pub fn read_message(&self, input: &FuzzInput) -> Result<bool, String> {
        MESSAGES.get(input.message_index).map_or(Ok(false), |read| read(self, &input.bytes))
    }
}

impl Default for LoginState {
    fn default() -> Self {
        Self::new()
    }
}

fn plain_login(_: &LoginState, message: &[u8]) -> Result<bool, String> {
    let Ok(login) = PlainLogin::read(message) else { return Ok(false) };
    if login.check(None).is_ok() {
        return Err("a user without a password logged in".into());
    }
    Ok(true)
}

fn scram_first(state: &LoginState, message: &[u8]) -> Result<bool, String> {
    let Ok(first) = ClientFirst::read(message) else { return Ok(false) };
    let decoy = DecoyKey::new(b"secret").credential(MECHANISM, &first.user, Default::default());
    let (_, challenge) = ScramServer::challenge(MECHANISM, &first, decoy, "server");
    if challenge.len() > message.len() + state.proof.len() {
        return Err("the answer is much longer than the message".into());
    }
    Ok(true)
}

fn scram_proof(state: &LoginState, message: &[u8]) -> Result<bool, String> {
    let is_accepted = state.challenge()?.0.finish(message).is_ok();
    if is_accepted && message != state.proof {
        return Err("another proof than the right one logged in".into());
    }
    Ok(is_accepted)
}

fn oauthbearer_login(_: &LoginState, message: &[u8]) -> Result<bool, String> {
    Ok(OAuthBearerLogin::read(message).is_ok_and(|login| login.check("alice").is_ok()))
}

fn signed_token(state: &LoginState, message: &[u8]) -> Result<bool, String> {
    let Ok(token) = std::str::from_utf8(message) else { return Ok(false) };
    match state.rules.check(token, &state.keys, TOKEN_TIME_MS) {
        Ok(owner) if owner.name != "alice" => Err("a forged token logged in".into()),
        checked => Ok(checked.is_ok()),
    }
}

fn unsigned_token(_: &LoginState, message: &[u8]) -> Result<bool, String> {
    let Ok(token) = std::str::from_utf8(message) else { return Ok(false) };
    Ok(UnsafeUnsignedTokens::default().check(token, TOKEN_TIME_MS).is_ok())
}

/// Returns valid files as initial inputs.
pub fn files() -> Vec<FuzzInput> {
    let keys = TOKENS.lines().next().unwrap_or_default();
    let authorities = CertificateStore::read(CERTIFICATE).unwrap_or_default().0;
    let authority = authorities.first().map(|authority| authority.to_vec()).unwrap_or_default();
    [
        (0, JAAS.into()),
        (1, [PRIVATE_KEY.as_bytes(), CERTIFICATE].concat()),
        (2, CERTIFICATE.to_vec()),
        (2, OPEN_TRUST_STORE.to_vec()),
        (3, authority),
        (4, keys.into()),
    ]
    .map(|(message_index, bytes)| FuzzInput { message_index, bytes })
    .into()
}

/// Reads a file. Returns whether it was accepted.
pub fn read_file(input: &FuzzInput) -> bool {
    FILES.get(input.message_index).is_some_and(|read| read(&input.bytes))
}
