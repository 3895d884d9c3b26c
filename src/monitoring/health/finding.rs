//! An active health condition, with its details. Pure.

use std::fmt;

use ottla_metrics::Condition;

/// One line of `/health/ready`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthFinding {
    pub condition: &'static Condition,
    /// May contain text that comes from another node or from a user.
    pub details: String,
}

impl fmt::Display for HealthFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.condition.text, self.details.replace(char::is_control, " "))
    }
}

/// Formats a count with a singular or plural noun: `1 replica`, `2 replicas`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
