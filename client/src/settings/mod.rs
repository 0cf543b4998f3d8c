//! Determines which cluster an application connects to and how it authenticates, from its options,
//! the environment, or one of the user's profiles.
//!
//! In order of precedence:
//!
//! 1. The application's options, [`NamedCluster`].
//! 2. The environment, [`Environment`]: `MILENA_BOOTSTRAP`, `MILENA_COMMAND_CONFIG` or
//!    `MILENA_PROFILE`, and single properties, such as `MILENA_CLIENT_SASL_MECHANISM`.
//! 3. The profile in use, [`Profiles`].
//!
//! ```no_run
//! use milena_client::client::{Client, ClientOptions};
//! use milena_client::connection::Transport;
//! use milena_client::settings::{ClientSettings, Environment, NamedCluster};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let settings = ClientSettings::find(NamedCluster::default(), &Environment::of_process())?;
//! let transport = Transport { security: settings.security()?, ..Transport::default() };
//! let options = ClientOptions::new(settings.bootstrap().unwrap_or("127.0.0.1:9092"));
//! let client = Client::connect_over(options, transport).await?;
//! # Ok(())
//! # }
//! ```

mod client_settings;
mod environment;
mod error;
mod librdkafka;
mod profiles;

pub use client_settings::{BOOTSTRAP_SERVERS, ClientSettings, NamedCluster, PropertiesFile};
pub use environment::Environment;
pub use error::SettingsError;
pub use profiles::{ProfileName, Profiles};
