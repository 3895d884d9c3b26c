//! Tests of record conversion between JSON and bytes, compared with prost-reflect's own mapping.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::{assert_refused, parse, proto3, serialized};
use crate::budget::WorkBudget;
use crate::json::Json;
use crate::protobuf::ProtobufCodec;
use crate::terms::SchemaError;

fn codec(text: &str) -> ProtobufCodec {
    ProtobufCodec::new(&Arc::new(parse(text)), &mut WorkBudget::default()).unwrap()
}

fn with_field(kind: &str) -> String {
    let kind = kind.replace("pb.", "google.protobuf.");
    proto3(&format!("message M {{ {kind} the_value = 1; }} message N {{ int32 n = 1; }} enum E {{ A = 0; B = -1; }}"))
}

fn encode(codec: &ProtobufCodec, json: &str) -> Result<Vec<u8>, SchemaError> {
    let mut bytes = Vec::new();
    codec
        .encode_as(crate::JsonStyle::Exact, &Json::parse(json)?, &[], &mut bytes, &mut WorkBudget::default())
        .map(|()| bytes)
}

fn decode(codec: &ProtobufCodec, bytes: &[u8], indexes: &[i32]) -> Result<String, SchemaError> {
    let mut json = String::new();
    codec.decode_as(crate::JsonStyle::Exact, bytes, indexes, &mut json, &mut WorkBudget::default()).map(|()| json)
}

#[test]
fn every_type_makes_the_round_trip_with_the_librarys_bytes() {
    for (kind, value) in [
        ("repeated int32", "[0,-2147483648,2147483647]"),
        ("repeated sint32", "[-1,-2147483648,2147483647]"),
        ("repeated sfixed32", "[-1]"),
        ("repeated uint32", "[4294967295]"),
        ("repeated fixed32", "[4294967295]"),
        ("repeated int64", r#"["-9223372036854775808"]"#),
        ("repeated sint64", r#"["-9223372036854775808","9223372036854775807"]"#),
        ("repeated sfixed64", r#"["-1"]"#),
        ("repeated uint64", r#"["18446744073709551615"]"#),
        ("repeated fixed64", r#"["18446744073709551615"]"#),
        ("repeated float", r#"[0.1,1.0E10,"-Infinity"]"#),
        ("repeated double", r#"[0.1,-0.0,"NaN"]"#),
        ("repeated string", r#"["","é\n{"]"#),
        ("repeated E", r#"["A","B",7]"#),
        ("repeated N", r#"[{"n":0},{"n":1}]"#),
        ("bytes", r#""/+8=""#),
        ("bool", "false"),
        ("optional bool", "false"),
        ("map<sint64, N>", r#"{"-4":{"n":2}}"#),
        ("map<bool, string>", r#"{"true":"x"}"#),
        ("pb.Timestamp", r#""0001-01-01T00:00:00.500Z""#),
        ("repeated pb.Duration", r#"["-0.500s","3s"]"#),
        ("pb.FieldMask", r#""aB.c,d""#),
        ("pb.Int64Value", r#""0""#),
        ("pb.Empty", "{}"),
        ("pb.Value", "null"),
        ("pb.Struct", r#"{"a":[null,1.5,"",false,{},[]]}"#),
        ("pb.Any", r#"{"@type":"type.googleapis.com/N","n":3}"#),
        ("pb.Any", r#"{"@type":"type.googleapis.com/google.protobuf.Duration","value":"1s"}"#),
    ] {
        let text = with_field(kind);
        let json = format!("{{\"theValue\":{value}}}");
        let bytes = encode(&codec(&text), &json).unwrap();
        assert_eq!(decode(&codec(&text), &bytes, &[]).unwrap(), json);
        let mut pool = DescriptorPool::global();
        pool.decode_file_descriptor_proto(&STANDARD.decode(serialized(&parse(&text))).unwrap()[..]).unwrap();
        let reader = &mut serde_json::Deserializer::from_str(&json);
        let expected = DynamicMessage::deserialize(pool.get_message_by_name("M").unwrap(), reader).unwrap();
        assert_eq!(bytes, expected.encode_to_vec(), "{kind}");
    }
}

#[test]
fn other_spellings_are_taken() {
    for (kind, given, shown) in [
        ("repeated int64", r#"[9007199254740993.0,"1e2",1200e-2]"#, r#"["9007199254740993","100","12"]"#),
        ("bytes", r#""_-8""#, r#""/+8=""#),
        ("E", "-1", r#""B""#),
        ("string", "null", r#""""#),
        ("map<string, int32>", r#"{"z":1,"a":0}"#, r#"{"z":1,"a":0}"#),
        ("pb.Timestamp", r#""2020-01-01T01:00:00+01:00""#, r#""2020-01-01T00:00:00Z""#),
    ] {
        let codec = codec(&with_field(kind));
        let bytes = encode(&codec, &format!("{{\"the_value\":{given}}}")).unwrap();
        assert_eq!(decode(&codec, &bytes, &[]).unwrap(), format!("{{\"theValue\":{shown}}}"));
    }
}

#[test]
fn what_does_not_fit_is_refused() {
    for (kind, value) in [
        ("int32", "2147483648"),
        ("int32", "1.5"),
        ("uint64", "1e999999999"),
        ("float", "1e39"),
        ("bytes", "\"!\""),
        ("E", "\"C\""),
        ("N", "[]"),
        ("repeated int32", "[null]"),
        ("map<int32, int32>", "{\"a\":1}"),
        ("pb.Timestamp", "\"yesterday\""),
        ("pb.Duration", "\"999999999999s\""),
    ] {
        assert_refused(encode(&codec(&with_field(kind)), &format!("{{\"theValue\":{value}}}")), "is not valid for");
    }
    let codec = codec("message M { required int32 a_b = 1; oneof o { int32 c = 2; string d = 3; } }");
    assert_refused(encode(&codec, "{}"), "required field a_b");
    assert_refused(encode(&codec, r#"{"x":1}"#), "M has no field x");
    assert_refused(encode(&codec, r#"{"aB":1,"a_b":1}"#), "set twice");
    assert_refused(encode(&codec, r#"{"aB":1,"c":1,"d":""}"#), "oneof");
    assert_refused(decode(&codec, b"\x1a\x05a", &[]), "invalid Protobuf message");
    assert_refused(decode(&codec, b"\x1a\x01\xff", &[]), "UTF-8");
    assert_refused(decode(&codec, b"", &[0, 0]), "message indexes");
}

#[test]
fn the_wire_may_repeat_pack_and_add_fields() {
    let codec = codec(
        "message First {} message M { optional int32 a = 1 [default = 7]; repeated int32 b = 2; optional M c = 3;
         oneof o { int32 d = 4; int32 e = 5; } optional group G = 6 { optional string s = 1 [default = 'x']; } }",
    );
    let bytes = b"\x28\x01\x20\x02\x10\x01\x12\x02\x02\x03\x1a\x02\x08\x01\x78\x09\x1a\x02\x10\x04\x33\x34";
    let expected = r#"{"a":7,"b":[1,2,3],"c":{"a":1,"b":[4]},"d":2,"g":{"s":"x"}}"#;
    assert_eq!(decode(&codec, bytes, &[1]).unwrap(), expected);
}
