//! Operators' commands for which Kafka has no API. They travel as ExecuteCommand requests.

mod kinds;
mod send;

pub use kinds::{
    AclFields, AlterJobs, CaCommand, CheckCertificate, Command, JobAction, RestoreTopic,
    SkipDamaged, ValidateAcls,
};
pub use send::{execute, is_too_new, validate};
