//! The schema registry from which the console and the REST API read schemas.

use super::super::declaration::{password, string};
use super::super::key::keys;
use super::super::secret::Secret;

keys! { SCHEMA_REGISTRY_KEYS =>
    /// The schema registry's user and password, as USER:PASSWORD.
    MILENA_SCHEMA_REGISTRY_BASIC_AUTH_USER_INFO: Option<Secret<String>> =
        password("milena.schema.registry.basic.auth.user.info").unlisted();
    /// A bearer token for the schema registry.
    MILENA_SCHEMA_REGISTRY_BEARER_AUTH_TOKEN: Option<Secret<String>> =
        password("milena.schema.registry.bearer.auth.token").unlisted();
    /// The password of the private key for the schema registry.
    MILENA_SCHEMA_REGISTRY_SSL_KEY_PASSWORD: Option<Secret<String>> =
        password("milena.schema.registry.ssl.key.password").unlisted();
    /// The keystore for a schema registry that requires mTLS, as PEM, PKCS12 or JKS.
    MILENA_SCHEMA_REGISTRY_SSL_KEYSTORE_LOCATION: Option<String> =
        string("milena.schema.registry.ssl.keystore.location").unlisted();
    /// The password of the keystore for the schema registry.
    MILENA_SCHEMA_REGISTRY_SSL_KEYSTORE_PASSWORD: Option<Secret<String>> =
        password("milena.schema.registry.ssl.keystore.password").unlisted();
    /// The CAs that are trusted for the schema registry, instead of those of the system.
    MILENA_SCHEMA_REGISTRY_SSL_TRUSTSTORE_LOCATION: Option<String> =
        string("milena.schema.registry.ssl.truststore.location").unlisted();
    /// The password of the truststore for the schema registry.
    MILENA_SCHEMA_REGISTRY_SSL_TRUSTSTORE_PASSWORD: Option<Secret<String>> =
        password("milena.schema.registry.ssl.truststore.password").unlisted();
    /// The URLs of a schema registry, separated by commas. The console and the REST API then read
    /// schemas from it instead of the topic _schemas.
    MILENA_SCHEMA_REGISTRY_URL: Option<String> = string("milena.schema.registry.url").unlisted();
}
