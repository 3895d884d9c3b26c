//! Version 2 of the API: metadata, producing in five formats, and consumer instances. The route table is in `routes`.

mod call;
mod consumers;
mod fields;
mod metadata;
mod positions;
mod produce;
mod reads;
mod rendering;
mod routes;

pub(crate) use routes::respond;
