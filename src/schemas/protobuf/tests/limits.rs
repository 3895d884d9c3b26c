//! Tests with input that is deep, wide or malformed.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::{ProtobufSchema, assert_refused, parse, parse_with, proto3, serialized};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::protobuf::ProtobufCodec;
use crate::protobuf::wire::WireWriter;
use crate::terms::{ReferencedSchema, Strictness};

const SAMPLE: &str = "package p; import 'google/protobuf/descriptor.proto'; option (o).m.a = 0x1; option (o).e = A;
    message M { optional float a = 1 [default = -1e+3]; optional M m = 2; map<int32, bytes> b = 3; reserved 7 to 8, 'r';
      oneof c { E e = 4; group G = 5 { repeated sint64 s = 1 [packed = true]; } } extensions 10 to max;
      optional google.protobuf.Any any = 6 [json_name = '\\u00e9']; }
    enum E { A = 0 [(x) = { k: [1, 'a'] [p.y] < > }]; } extend google.protobuf.FileOptions { optional M o = 5000; }
    service S { rpc R (stream M) returns (.p.M); }";

/// `depth` messages inside each other, each in field `number`.
fn nested(number: i32, depth: usize) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| wrapped(number, &inner))
}

fn wrapped(number: i32, inner: &[u8]) -> Vec<u8> {
    let mut out = WireWriter::default();
    out.bytes(number, inner);
    out.0
}

#[test]
fn nesting_is_limited() {
    let deep = |open: &str, close: &str| [open.repeat(5000), close.repeat(5000)].concat();
    for text in [
        deep("message M {", "}"),
        format!("message M {{ {} }}", deep("optional group G = 1 {", "}")),
        format!("option (a) = {{ {} }};", deep("a: [{", "}]")),
        format!("option (a){} = 1;", ".(a)".repeat(5000)),
        STANDARD.encode(wrapped(4, &nested(3, 5000))),
    ] {
        assert_refused(parse_with(&text, &[]), "100 levels");
    }
    assert_refused(parse_with(&format!("option a = {};", deep("[", "]")), &[]), "expected a word");
    assert_refused(parse_with(&format!("package {}a;", "a. ".repeat(5000)), &[]), "1024 bytes");
}

#[test]
fn the_nesting_of_records_is_limited() {
    let budget = &mut WorkBudget::default();
    let codec = ProtobufCodec::new(&Arc::new(parse(&proto3("message M { M m = 1; }"))), budget).unwrap();
    assert_refused(
        codec.decode_as(crate::JsonStyle::Exact, &nested(1, 5000), &[], &mut String::new(), budget),
        "100 levels",
    );
    let json = Json::parse(&format!("{}{{}}{}", "{\"m\":".repeat(200), "}".repeat(200))).unwrap();
    assert_refused(codec.encode_as(crate::JsonStyle::Exact, &json, &[], &mut Vec::new(), budget), "100 levels");
}

#[test]
fn what_multiplies_is_counted() {
    let many = |piece: &dyn Fn(usize) -> String| (1..2000).map(piece).collect::<String>();
    let declared = "extend google.protobuf.FileOptions { optional M o = 5000; } message M {}";
    for text in [
        format!("package {}a; message M {{ {} }}", "a.".repeat(400), many(&|n| format!("optional X f{n} = {n};"))),
        format!("message M {{ extensions {} 1 [a = '{}']; }}", many(&|n| format!("{n},")), "x".repeat(50_000)),
        format!("{declared} {}", many(&|n| format!("option (o).k{n} = 1;"))),
    ] {
        let references = [ReferencedSchema { name: "x.proto", text: "message X {}" }];
        let budget = &mut WorkBudget::new(1_000_000);
        assert_refused(ProtobufSchema::parse(&text, &references, Strictness::New, budget), "steps");
    }
    let wide = format!("message M {{ repeated M m = 5000; {} }}", many(&|n| format!("int32 f{n} = {n};")));
    let codec = ProtobufCodec::new(&Arc::new(parse(&proto3(&wide))), &mut WorkBudget::default()).unwrap();
    let record = wrapped(5000, &[]).repeat(2000);
    assert_refused(
        codec.decode_as(crate::JsonStyle::Exact, &record, &[], &mut String::new(), &mut WorkBudget::new(1_000_000)),
        "steps",
    );
}

/// Whatever is accepted can be printed, parsed again, and used.
fn check_usable(text: &str, record: &[u8]) {
    let (Ok(schema), budget) = (parse_with(text, &[]), &mut WorkBudget::default()) else { return };
    for normalize in [false, true] {
        let printed = schema.print(normalize, budget).unwrap();
        let again = ProtobufSchema::parse(&printed, &[], Strictness::Stored, budget);
        let again = again.unwrap_or_else(|error| panic!("{error}: {printed}"));
        assert_eq!(again.print(normalize, budget).unwrap(), printed);
    }
    assert_eq!(schema.reads(&schema, budget), Ok(Vec::new()));
    let _ = schema.formatted("serialized", budget);
    let mut json = String::new();
    if ProtobufCodec::new(&Arc::new(schema), budget)
        .unwrap()
        .decode_as(crate::JsonStyle::Exact, record, &[], &mut json, budget)
        .is_ok()
    {
        assert!(Json::parse(&json).is_ok(), "{json}");
    }
}

proptest! {
    #[test]
    fn a_changed_file_is_refused_or_usable(
        at in 0..10_000_usize,
        byte in 0..128_u8,
        record in prop::collection::vec(0..56_u8, 0..6),
    ) {
        let changed = |mut bytes: Vec<u8>| {
            let at = at % bytes.len();
            bytes[at] = byte;
            bytes
        };
        check_usable(&String::from_utf8(changed(SAMPLE.into())).unwrap(), &record);
        check_usable(&STANDARD.encode(changed(STANDARD.decode(serialized(&parse(SAMPLE))).unwrap())), &record);
    }
}
