//! The pages of draining and balancing: what is in force with its progress, and the orders.

mod orders;
mod plan;
mod progress;

use super::PageRoutes;
use crate::kit::PageFailure;
use ottla_tools::balancing::BalancingError;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/balancing" => progress::show,
        GET "/balancing/run" => orders::preview_run,
        POST "/balancing/run" => orders::start_run,
        POST "/balancing/run/cancel" => orders::cancel_run,
        GET "/balancing/drain" => orders::preview_drain,
        POST "/balancing/drain" => orders::start_drain,
        POST "/balancing/drain/cancel" => orders::cancel_drain,
    ]
}

impl From<BalancingError> for PageFailure {
    fn from(error: BalancingError) -> PageFailure {
        match error {
            BalancingError::NotFound(why) => PageFailure::not_found(why),
            BalancingError::Invalid(why) => PageFailure::invalid(why),
            BalancingError::Client(error) => error.into(),
        }
    }
}
