//! The frozen list of the paths below `ottla::records`.

pub use ottla_records::{
    BatchBuilder, BatchError, BatchHeader, BatchIter, BatchRecordSelection as RecordChoice, Checked, Codec,
    CommittedBatches, Compression, EndMarker, Erasure, Erasures, HEADER_BYTES, Header, MAGIC, NO_SEQUENCE,
    NO_TIMESTAMP, ProduceRejected as ProduceRefused, ProduceRules, Record, RemovedRecords, Timestamps,
    TransactionMarker, batches, check_produced, crc_matches, decompress, find_out_of_order as find_disorder,
    find_timestamp, key_hash, max_timestamp_record, normalize_batch as conform, records, stamp, visit_bounded,
    visit_records,
};

pub mod attributes {
    pub use ottla_records::attributes::{CODEC, CONTROL, DELETE_HORIZON, LOG_APPEND_TIME, TRANSACTIONAL};
}

pub mod batch {
    pub use ottla_records::batch::{
        BatchBuilder, BatchError, BatchHeader, BatchIter, EndMarker, Timestamps, TransactionMarker, batches,
        crc_matches, rebuild, stamp,
    };
}

pub mod checksum {
    pub use ottla_records::checksum::{extend_over_batch as continued_over_batch, joined, of};
}

pub mod clean {
    pub use ottla_records::clean::{AbortedRanges, BatchKind, Cleaned, Horizon, Transactions, clean, visit_keys};
}

pub mod compression {
    pub use ottla_records::compression::{Codec, DECODED_BYTES_MAX, compress, decompress};
}

pub mod layout {
    pub use ottla_records::layout::{
        ATTRIBUTES, BASE_OFFSET, BASE_SEQUENCE, BASE_TIMESTAMP, BATCH_LENGTH, CRC, LAST_OFFSET_DELTA, LEADER_EPOCH,
        MAGIC, MAX_TIMESTAMP, PRODUCER_EPOCH, PRODUCER_ID, RECORDS_COUNT,
    };
}

pub mod old_formats {
    pub use ottla_records::old_formats::{check_entry, upgrade};
}

pub mod record {
    pub use ottla_records::record::{
        Header, Record, find_out_of_order as find_disorder, find_timestamp, max_timestamp_record, records,
    };
}

pub mod restored {
    pub use ottla_records::restored::{CLIENT_ID, RestoredBatch};
}

pub mod validate {
    pub use ottla_records::validate::{
        Checked, Compression, ProduceRejected as ProduceRefused, ProduceRules, RECORD_ERRORS_MAX, check_produced,
        normalize_batch as conform,
    };
}
