//! The frozen list of the paths below `ottla::wire`.

pub use ottla_wire::{Malformed, PRIVATE_API};

pub mod bridge {
    pub use ottla_wire::bridge::{
        ACK_WHEN_COMMITTED, ACQUISITION_LOCK_TIMEOUT, CLUSTER_ID, DELIVERY_COMPLETE_COUNT, ENABLE_2PC, IS_CORDONED,
        IS_RENEW_ACK, KEEP_PREPARED_TXN, LAG, NODE_ID, ONGOING_PRODUCER_EPOCH, ONGOING_PRODUCER_ID, SHARE_ACQUIRE_MODE,
        TOPIC_ID, TRANSACTION_VERSION, UnknownTaggedFields as Aside, carried_bool, carried_i8, carried_i16,
        carried_i32, carried_i64, carried_id, carried_text, carry_bool, carry_i8, carry_i16, carry_i32, carry_i64,
        carry_id, convert_body as reshape, cordoned_dirs, put_cordoned_dirs, request, response, via,
    };
}

pub mod frame {
    pub use ottla_wire::frame::{
        FrameBuffer, InvalidFrameSize as FrameRefused, SIZE_BYTES, SMALL_FRAME_BYTES, WINDOW_BYTES_MAX,
    };
}

pub mod generate {
    pub use ottla_wire::generate::Generator;
}

pub mod guard {
    pub use ottla_wire::guard::{ELEMENTS_MAX, STRING_BYTES_MAX, offset_of, walk, walk_response as walk_answer};
}

pub mod header {
    pub use ottla_wire::header::{
        WireRequestHeader as RequestHead, api_key, parse, parse_response, put_request, put_response,
    };
}

pub mod primitives {
    pub use ottla_wire::primitives::{Cursor, put_length, put_string_length, put_unsigned_varint};
}

pub mod refusal {
    pub use ottla_wire::refusal::refusal;
}

pub mod reply {
    pub use ottla_wire::reply::{Body, IntoResponse, NotEncodable, Outgoing, Response, ResponseContext as ResponseTo};
}

pub mod schema {
    pub use ottla_wire::schema::{
        Direction, Field, Kind, Message, Scalar, Struct, api_name, dropped, messages, request, response,
    };
}

pub mod text {
    pub use ottla_wire::text::sanitize_utf8 as in_utf8;
}
