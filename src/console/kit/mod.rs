//! The building blocks of pages. A page handler takes a [`PageContext`], queries the cluster as the caller, and
//! returns a [`PageResponse`].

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
pub(crate) use visit::{ConsoleState, PageContext};
