//! Client quotas (KIP-13, KIP-124, KIP-599, KIP-612): which quota applies to a client, and how long
//! a client that exceeds it is throttled.

mod kind;
mod levels;
mod meter;

pub use kind::QuotaKind;
pub use levels::{
    ApplicableQuota, CLIENT_ID, CONNECTION_CREATION_RATE, ClientQuotas, IP, QuotaScope, USER,
};
pub use meter::{QuotaMeter, QuotaRule};

#[cfg(test)]
mod tests;
