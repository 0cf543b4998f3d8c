//! The options of a producer that several commands have, so that each takes the same spellings.

use clap::ValueEnum;
use milena_client::producer::Acks;
use milena_protocol::record::Compression;

/// Which replicas must have a record.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum AcksArgument {
    /// No acknowledgement, so losses go unnoticed; also 0.
    #[value(alias("0"))]
    None,
    /// The leader; also 1.
    #[value(alias("1"))]
    Leader,
    /// Every in-sync replica; also -1.
    #[value(alias("-1"))]
    All,
}

impl AcksArgument {
    /// Returns the value in a produce request.
    pub fn number(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

impl From<AcksArgument> for Acks {
    fn from(argument: AcksArgument) -> Self {
        match argument {
            AcksArgument::None => Self::None,
            AcksArgument::Leader => Self::Leader,
            AcksArgument::All => Self::All,
        }
    }
}

/// Parses the name of a codec.
pub fn codec(text: &str) -> Result<Compression, String> {
    Compression::from_name(text)
        .ok_or_else(|| format!("unknown codec {text:?}; use none, gzip, snappy, lz4 or zstd"))
}
