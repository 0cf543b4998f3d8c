//! Why a keystore or truststore cannot be read, and what to do about it.
//!
//! Stores contain secrets, so no error carries their bytes or the text of a library's error.

const CONVERT_TO_PEM: &str = "convert it: openssl pkcs12 -in store.p12 -out store.pem -nodes";

/// Why a store cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// A JKS or JCEKS store is malformed, or contains secret keys.
    #[error(
        "this JKS or JCEKS store is damaged or contains secret keys; convert it: keytool \
         -importkeystore -srckeystore store.jks -destkeystore store.p12 -deststoretype PKCS12"
    )]
    Jks,
    #[error("this PKCS12 store needs its password")]
    PasswordNeeded,
    #[error("the password of the store is wrong, or the store is damaged")]
    WrongPassword,
    /// A password was given for a PEM store, which has none.
    #[error(
        "this store is PEM, which has no password: remove the store's password; an encrypted \
         private key needs ssl.key.password"
    )]
    PasswordForPem,
    /// The private key needs a password.
    #[error("the private key is encrypted: set ssl.key.password")]
    KeyPasswordNeeded,
    /// The private key's password is wrong.
    #[error("ssl.key.password is wrong or missing, or the private key is damaged")]
    WrongKeyPassword,
    /// The private key is encrypted in OpenSSL's traditional format.
    #[error(
        "the private key is encrypted in an old format; convert it: openssl pkcs8 -topk8 -in \
         key.pem -out new.pem"
    )]
    OldKeyEncryption,
    /// The private key is malformed.
    #[error("the private key is malformed")]
    MalformedKey,
    /// A key or the store is encrypted with an unsupported scheme, or with too many iterations.
    #[error(
        "the encryption scheme or iteration count of this store or key is not supported; {}",
        CONVERT_TO_PEM
    )]
    UnknownEncryption,
    /// The store looks like PKCS12 but is malformed.
    #[error("this is neither PEM nor an intact PKCS12 store; {}", CONVERT_TO_PEM)]
    MalformedPkcs12,
    /// There is no private key.
    #[error("there is no private key (BEGIN PRIVATE KEY)")]
    NoKey,
    /// A store in PEM has several private keys.
    #[error("there is more than one private key; keep only the one to use")]
    SeveralKeys,
    /// There is no certificate.
    #[error("there is no certificate (BEGIN CERTIFICATE)")]
    NoCertificate,
    /// The text is not PEM.
    #[error("this is not PEM, PKCS12 or JKS: {0}")]
    Malformed(String),
}
