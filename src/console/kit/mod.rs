//! What pages are made of. A page takes a [`Visit`], asks the cluster as its caller, and returns a [`PageAnswer`].

mod answer;
pub(crate) mod charts;
pub(crate) mod forms;
pub(crate) mod frame;
mod link;
mod listing;
mod menu;
pub(crate) mod parts;
mod uploads;
mod visit;

pub(crate) use answer::{ConsolePage, PageAnswer, PageFailure, PageOutcome, PageUpdate, UPDATES};
pub(crate) use link::Link;
pub(crate) use listing::{ListQuery, Listing};
pub(crate) use menu::MenuEntry;
pub(crate) use visit::{ConsoleState, Visit};
