//! The engines of a broker: the parts that keep state or run tasks between requests.

pub mod journal;
