//! Encryption, authentication, permissions and auditing on real nodes.

mod acls;
mod audit_topic;
mod cluster_encryption;
mod http_authentication;
mod sasl;
mod secure_cluster;
mod users;
