//! The web console: server-rendered HTML with one style sheet and one script.
//!
//! ```text
//!  console   routes a request to a static file, the login or a page
//!  pages     one file or directory per menu entry, with its routes
//!  kit       shared components: request context, links, page layout, tables, forms, charts
//! ```
//!
//! Invariants:
//! * A page accesses the cluster only as the logged-in user, so the console has no permissions of its own.
//! * GET requests change nothing.
//! * All text is escaped before it is put into a page.
//! * Every view has a URL and works without JavaScript, except the views that follow a topic live.
//! * No resource is loaded from another origin.
//!
//! Test suites in `compat-tests`: `smoke`, `console`, `public-api`.

mod assets;
mod console;
mod kit;
mod login;
mod pages;

pub use console::{Console, ConsoleDependencies};
