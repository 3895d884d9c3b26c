//! The schema registry pages.
//!
//! Invariant: everything that they show or change goes through one of the registry's own routes, with the caller's
//! identity.

mod changing;
mod colours;
mod difference;
mod editing;
mod versions;
mod viewing;

use super::PageRoutes;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/schemas" => viewing::list,
        GET "/schemas/subject" => viewing::subject,
        GET "/schemas/difference" => viewing::difference,
        GET "/schemas/edit" => editing::show,
        POST "/schemas/edit" => editing::apply,
        GET "/schemas/delete" => changing::preview_deletion,
        POST "/schemas/delete" => changing::delete,
        POST "/schemas/compatibility" => changing::set_level,
    ]
}
