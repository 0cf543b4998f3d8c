//! The argument of commands that read a bucket themselves.

use std::sync::Arc;

use clap::Args;
use milena_tier::TierError;
use milena_tier::store::{self, Credentials, Store, StoreUrl};

use crate::output::{CliError, CliResult};

#[derive(Args, Clone, Debug)]
pub struct Bucket {
    /// The cluster's milena.tier.url. Credentials come from the environment, such as
    /// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    pub url: String,
}

impl Bucket {
    pub fn open(&self) -> CliResult<Arc<dyn Store>> {
        let url = StoreUrl::parse(&self.url).map_err(|error| CliError::Usage(error.to_string()))?;
        store::open(&url, &Credentials::default()).map_err(failure)
    }
}

pub fn failure(error: TierError) -> CliError {
    CliError::Cannot(error.to_string())
}
