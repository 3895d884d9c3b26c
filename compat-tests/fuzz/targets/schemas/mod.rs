//! What the targets for the three formats of schemas share.
//!
//! An input has four parts with form feeds between them: two schemas; the name of a reference, and from the next line
//! on its text; and a record, which is taken as JSON and as a payload. Anything may be refused, but nothing may panic,
//! and what is accepted must be printed as a text that means the same.

use ottla_schemas::json::Json;
use ottla_schemas::{
    ComparisonPolicy, ParsedSchema, ReferencedSchema, STACK_BYTES, SchemaType, Strictness, WorkBudget,
};

/// Little, so that an input that uses it up does not hold up the others.
const STEPS_MAX: u64 = 100_000;

pub fn exercise(schema_type: SchemaType, input: &[u8]) {
    let mut parts = input.splitn(4, |&byte| byte == 0x0c);
    let [first, second, reference] = [(); 3].map(|()| String::from_utf8_lossy(parts.next().unwrap_or_default()));
    let record = parts.next().unwrap_or_default();
    let references = Vec::from_iter(reference.split_once('\n').map(|(name, text)| ReferencedSchema { name, text }));
    let parse = |text: &str, strictness| ParsedSchema::parse(schema_type, text, &references, strictness, &mut budget());
    let work = || {
        let accepted =
            [&first, &second].map(|text| parse(text, Strictness::New).or_else(|_| parse(text, Strictness::Stored)));
        for (schema, text) in
            accepted.iter().zip([&first, &second]).filter_map(|(it, text)| Some((it.as_ref().ok()?, text)))
        {
            check_printing(schema, schema_type, &references);
            // A stored Protobuf file may have two messages with one name.
            if schema_type != SchemaType::Protobuf || parse(text, Strictness::New).is_ok() {
                check_reads_itself(schema);
            }
            check_records(schema, record);
        }
        if let [Ok(first), Ok(second)] = &accepted {
            for policy in [ComparisonPolicy::Strict, ComparisonPolicy::Lenient] {
                _ = (first.reads(second, policy, &mut budget()), second.reads(first, policy, &mut budget()));
            }
        }
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
        // Dropping the handle would detach the thread, and glibc can crash if the thread exits at that moment.
        thread.expect("a thread starts").join().expect("a panic aborts the process");
    });
}

fn budget() -> WorkBudget {
    WorkBudget::new(STEPS_MAX)
}

fn check_printing(schema: &ParsedSchema, schema_type: SchemaType, references: &[ReferencedSchema<'_>]) {
    for normalize in [false, true] {
        let Ok(text) = schema.print(normalize, &mut budget()) else { continue };
        let ample = &mut WorkBudget::default();
        let again = ParsedSchema::parse(schema_type, &text, references, Strictness::Stored, ample);
        let again = again.unwrap_or_else(|error| panic!("the printed text is refused: {error}\n{text}"));
        assert_eq!(again.print(normalize, ample), Ok(text), "printing is not stable");
        if !normalize && let Ok(identity) = schema.identity(&mut budget()) {
            assert_eq!(again.identity(ample), Ok(identity), "the printed text is another schema");
        }
    }
    for format in ["resolved", "serialized", "ignore_extensions"] {
        _ = schema.formatted(format, &mut budget());
    }
    _ = (schema.record_name(&[]), schema.record_name(&[1, 0]), schema.has_field("a"));
}

fn check_reads_itself(schema: &ParsedSchema) {
    let found = schema.reads(schema, ComparisonPolicy::Strict, &mut budget()).unwrap_or_default();
    // In Java too, an Avro record does not read itself if the alias of a field is the name of one.
    let is_ambiguous = found.iter().any(|finding| finding.error_type == "AMBIGUOUS_FIELD_ALIAS");
    assert!(found.is_empty() || is_ambiguous, "the schema does not read itself: {found:?}");
}

fn check_records(schema: &ParsedSchema, record: &[u8]) {
    let Ok(codec) = schema.codec(&mut budget()) else { return };
    let decode = |payload: &[u8], indexes: &[i32]| {
        let mut text = String::new();
        if codec.decode(payload, indexes, &mut text, &mut budget()).is_ok() {
            Json::parse(&text).unwrap_or_else(|error| panic!("a record is decoded as {text}: {error}"));
        }
    };
    decode(record, &[]);
    decode(record, &[1, 0]);
    let mut payload = Vec::new();
    if let Ok(value) = Json::parse(&String::from_utf8_lossy(record))
        && codec.encode(&value, &mut payload, &mut budget()).is_ok()
    {
        decode(&payload, &[]);
    }
}
