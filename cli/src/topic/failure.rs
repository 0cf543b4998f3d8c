//! Reports failures of individual topics.

use milena_client::Refused;

use crate::denial::step_for_target;
use crate::output::{next_step_of, print_failure, print_stderr};

/// Prints to standard error why a command failed for one topic, while it continues with others.
pub fn print_topic_failure(topic: &str, refused: &Refused) {
    print_failure(format_args!("topic {topic}: {refused}"));
    if let Some(step) = step_for_target(refused).or_else(|| next_step_of(refused.code)) {
        print_stderr(format_args!("        {step}"));
    }
}
