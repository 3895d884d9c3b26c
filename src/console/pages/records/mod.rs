//! The pages that browse, search, download and produce records.
//!
//! ```text
//!  browse  search  live  download  record  produce    the pages
//!  controls  table  values  delivery  protobuf        how records look
//!  placement                                          searches for the partitions of a key
//!  scan                                               fetches, and has the work done off the runtime's threads
//!  selection  filter  decoding  schema_choice         which records are meant, and what they say
//!  merge   window   formats   columns                 pure: merging, scanning a partition, decoders, fields
//! ```
//!
//! Invariant: the pages show what a consumer with `read_committed` receives.

mod browse;
mod columns;
mod controls;
mod decoding;
mod delivery;
mod download;
mod draft;
mod filter;
mod formats;
mod live;
mod merge;
mod placement;
mod produce;
mod protobuf;
mod record;
mod scan;
mod schema_choice;
mod search;
mod selection;
mod table;
mod values;
mod window;

use super::PageRoutes;
pub(super) use decoding::{subject_link, type_name};
pub(super) use selection::partition_count;
pub(super) use values::printable_lines;

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/topics/{topic}/records" => browse::show,
        GET "/topics/{topic}/records/live" => live::show,
        GET "/topics/{topic}/records/download" => download::lines,
        GET "/topics/{topic}/records/new" => produce::show_form,
        POST "/topics/{topic}/records/new" => produce::send,
        GET "/topics/{topic}/records/proto" => protobuf::show_upload,
        POST "/topics/{topic}/records/proto" => protobuf::upload,
        GET "/topics/{topic}/records/{partition}/{offset}" => record::show,
        GET "/topics/{topic}/records/{partition}/{offset}/{part}" => download::bytes,
    ]
}
