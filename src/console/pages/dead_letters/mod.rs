//! The dead-letter pages: the list of dead-letter topics, a summary of one topic, and the redrive. Individual
//! dead-letter records are shown by the record pages.

mod causes;
mod redrive;
mod topics;

use super::PageRoutes;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/dead-letters" => topics::list,
        GET "/dead-letters/topic" => causes::show,
        GET "/dead-letters/redrive" => redrive::preview,
        POST "/dead-letters/redrive" => redrive::send,
    ]
}
