//! `--secure` with other settings, client configuration files, and secrets in errors.

mod malformed_secrets;
mod request_bodies;
mod secure_combinations;
mod stored_settings;
