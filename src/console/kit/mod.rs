//! What pages are made of. A page takes a [`Visit`], asks the cluster as its caller, and returns a [`PageAnswer`].

pub(crate) mod charts;
pub(crate) mod forms;
pub(crate) mod frame;
mod link;
mod listing;
mod menu;
pub(crate) mod parts;
mod response;
mod uploads;
mod visit;

pub(crate) use link::Link;
pub(crate) use listing::{ListQuery, Listing};
pub(crate) use menu::MenuEntry;
pub(crate) use response::{ConsolePage, PageFailure, PageOutcome, PageResponse, PageUpdate, UPDATES};
pub(crate) use visit::{ConsoleState, Visit};
