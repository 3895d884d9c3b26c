//! Tests of the tables of APIs, settings and metrics: against Kafka's, and against the manual.

mod baseline;
mod pages;
