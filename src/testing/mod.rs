//! The workshop: tests of the house itself.

mod baseline;
mod tidy;
