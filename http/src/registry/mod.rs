//! The schema registry's listener. `milena_schemas::registry` has its routes and rules, and the
//! broker authorizes and executes its requests.

mod endpoint;
mod media_types;

pub use endpoint::respond;
