//! The pages for draining and balancing: the active jobs with their progress, and the forms that start and cancel them.

mod plan;
mod progress;
mod requests;

use super::PageRoutes;
use crate::kit::PageFailure;
use ottla_tools::balancing::BalancingError;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/balancing" => progress::show,
        GET "/balancing/run" => requests::preview_run,
        POST "/balancing/run" => requests::start_run,
        POST "/balancing/run/cancel" => requests::cancel_run,
        GET "/balancing/drain" => requests::preview_drain,
        POST "/balancing/drain" => requests::start_drain,
        POST "/balancing/drain/cancel" => requests::cancel_drain,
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
