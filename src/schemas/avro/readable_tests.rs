//! Tests of readable JSON for Avro. The suite `serialization` compares it with fastavro.

use proptest::prelude::*;

use crate::json::Json;
use crate::{JsonStyle, ParsedSchema, RecordCodec, SchemaError, SchemaType, Strictness, WorkBudget};

const NOW_S: i64 = 1_770_318_840;

/// Texts have single quotes in place of JSON's.
fn codec(schema: &str) -> RecordCodec {
    let text = schema.replace('\'', "\"");
    let budget = &mut WorkBudget::default();
    ParsedSchema::parse(SchemaType::Avro, &text, &[], Strictness::New, budget).unwrap().codec(budget).unwrap()
}

fn encode(codec: &RecordCodec, value: &str) -> Result<Vec<u8>, SchemaError> {
    let value = Json::parse(&value.replace('\'', "\""))?;
    let mut out = Vec::new();
    codec.encode_as(JsonStyle::Readable, &value, &[], &mut out, &mut WorkBudget::new(1_000_000)).map(|()| out)
}

fn decode(codec: &RecordCodec, payload: &[u8]) -> String {
    let mut out = String::new();
    codec.decode_as(JsonStyle::Readable, payload, &[], &mut out, &mut WorkBudget::default()).unwrap();
    out.replace('"', "'")
}

#[test]
fn values_have_their_bytes_and_one_printed_form() {
    let fixed = "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':6,'scale':2}";
    let rows: [(&str, &str, &[u8], &str); 11] = [
        ("{'type':'bytes','logicalType':'big-decimal'}", "'12.50'", b"\x04\x04\xe2\x04", "12.50"),
        ("'long'", "9007199254740993.0", b"\x82\x80\x80\x80\x80\x80\x80\x20", "9007199254740993"),
        (fixed, "-1.28", b"\xff\xff\x80", "-1.28"),
        (fixed, "'1.28e2'", b"\x00\x32\x00", "128.00"),
        (fixed, "-0.0100", b"\xff\xff\xff", "-0.01"),
        (fixed, "-0", b"\0\0\0", "0.00"),
        ("{'type':'int','logicalType':'date'}", "'1969-12-31'", b"\x01", "'1969-12-31'"),
        ("{'type':'int','logicalType':'time-millis'}", "'00:00:00.001'", b"\x02", "'00:00:00.001'"),
        ("{'type':'int','logicalType':'time-millis'}", "-1", b"\x01", "-1"),
        ("{'type':'long','logicalType':'local-timestamp-nanos'}", "-1", b"\x01", "'1969-12-31T23:59:59.999999999'"),
        ("['null',{'type':'map','values':'int'}]", "{'map':{'map':1}}", b"\x02\x02\x06map\x02\0", "{'map':{'map':1}}"),
    ];
    for (schema, typed, bytes, printed) in rows {
        let codec = codec(schema);
        assert_eq!((encode(&codec, typed).as_deref(), &*decode(&codec, bytes)), (Ok(bytes), printed), "{typed}");
        assert_eq!(encode(&codec, printed).as_deref(), Ok(bytes), "{printed}");
    }
}

#[test]
fn nothing_is_rounded_or_replaced() {
    assert!(encode(&codec("'long'"), "4503599627370496.5").is_err());
    let mut out = String::new();
    let budget = &mut WorkBudget::default();
    assert!(codec("'string'").decode_as(JsonStyle::Readable, b"\x02\xe9", &[], &mut out, budget).is_err());
    let fixed = r#"{"type":"fixed","name":"F","size":4}"#;
    let fixed = ParsedSchema::parse(SchemaType::Avro, fixed, &[], Strictness::New, budget).unwrap();
    assert!(fixed.unquoted_string("\"ab\"").is_none() && fixed.unquoted_string("abcd").is_some());
}

#[test]
fn recursive_types_have_an_example_and_cannot_take_unbounded_work() {
    let codec = codec(
        "{'type':'record','name':'A','fields':[{'name':'n','type':['null','A',\
         {'type':'record','name':'B','fields':[{'name':'n','type':['null','A','B']}]}]}]}",
    );
    let mut example = String::new();
    codec.example(&[], NOW_S, &mut example, &mut WorkBudget::default()).unwrap();
    assert_eq!(decode(&codec, &encode(&codec, &example).unwrap()), "{'n':{'B':{'n':null}}}");
    let deep = format!("{}'{}'{}", "{'n':".repeat(40), "x".repeat(1 << 20), "}".repeat(40));
    assert!(encode(&codec, &deep).unwrap_err().0.contains("steps"));
}

proptest! {
    #[test]
    fn every_number_survives_its_text(number in prop_oneof![any::<i64>(), -(1i64 << 48)..1 << 48], decimal: i128) {
        let bytes = encode(&codec("'long'"), &number.to_string()).unwrap();
        for name in ["timestamp-millis", "timestamp-micros", "local-timestamp-nanos", "time-micros"] {
            let codec = codec(&format!("{{'type':'long','logicalType':'{name}'}}"));
            prop_assert_eq!(&encode(&codec, &decode(&codec, &bytes)).unwrap(), &bytes);
        }
        let codec = codec("{'type':'fixed','name':'F','size':16,'logicalType':'decimal','precision':38,'scale':20}");
        let bytes = (decimal / 2).to_be_bytes();
        prop_assert_eq!(encode(&codec, &decode(&codec, &bytes)).unwrap(), bytes);
    }
}
