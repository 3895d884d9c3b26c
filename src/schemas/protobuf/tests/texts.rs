//! Tests of which schemas are accepted or rejected, and how they are printed.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::DescriptorPool;

use super::{ProtobufSchema, assert_refused, parse, parse_with, proto3, serialized};
use crate::budget::WorkBudget;
use crate::terms::Strictness;

const SHOP: &str = r#"// Größe
syntax = 'proto2'; package shop;
import public "google/type/money.proto"; import "confluent/meta.proto";
option java_package = "a" 'b';
enum Kind { option allow_alias = true; reserved 5 to max; B = 0x1; A = 1 [deprecated = true]; }
service Till { rpc Pay (stream Order) returns (Order.Line) { option deprecated = true; } }
message Order { /* a comment */
  message Line { reserved "x", "w"; reserved 9 to 9, 3; optional bytes raw = 1 [default = "\xff\n"]; }
  extensions 100 to max;
  oneof pay { google.type
      .Money cash = 5; }
  optional double rate = 4 [json_name = "r", default = 1e+2, (confluent.field_meta).tags = "PII"];
  map<string,Line> lines = 2 [(unknown) = { b: 1 a { } b: 2 }];
  repeated group Note = 3 { required Kind kind = 1; }
}
extend Order { optional int32 extra = 100; }
"#;

/// `~` ends a line that has only its indentation.
const SHOP_PRINTED: &str = r#"syntax = "proto2";
package shop;

import "confluent/meta.proto";
import public "google/type/money.proto";

option java_package = "ab";

message Order {
  optional double rate = 4 [
    (confluent.field_meta).tags = "PII",
    default = 1e2,
    json_name = "r"
  ];
  map<string, Line> lines = 2 [(unknown) = {
    b: [
      1,
      2
    ],
    a: {
    }
  }];

  oneof pay {
    google.type.Money cash = 5;
  }

  repeated group Note = 3 {
    required Kind kind = 1;
  }

  extensions 100 to max;

  message Line {
    reserved "x", "w";
    reserved 9 to 9, 3;
  ~
    optional bytes raw = 1 [default = "\377\n"];
  }
}
enum Kind {
  reserved 5 to max;
  option allow_alias = true;
  B = 1;
  A = 1 [deprecated = true];
}

extend Order {
  optional int32 extra = 100;
}

service Till {
  rpc Pay (stream Order) returns (Order.Line) {
    option deprecated = true;
  };
}
"#;

fn printed(schema: &ProtobufSchema, normalize: bool) -> String {
    schema.print(normalize, &mut WorkBudget::default()).unwrap()
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_file_is_printed_in_confluents_layout() {
    let expected = SHOP_PRINTED.replace('~', "");
    for text in [SHOP, &format!("\u{feff}{}", SHOP.replace('\n', "\r\n")), &SHOP.replace('\n', "\r"), &expected] {
        assert_eq!(printed(&parse(text), false), expected);
    }
}

#[test]
fn normalising_sorts_and_qualifies() {
    let normal = printed(&parse(SHOP), true);
    let expected = "package shop; import \"confluent/meta.proto\"; import public \"google/type/money.proto\"; \
        option java_package = \"ab\"; message Order { map<string, .shop.Order.Line> lines = 2 [(unknown) = { a: { }, \
        b: [ 1, 2 ] }]; optional double rate = 4 [ (confluent.field_meta) = { tags: \"PII\" }, default = 100, \
        json_name = \"r\" ]; oneof pay { .google.type.Money cash = 5; } repeated group Note = 3 { required .shop.Kind \
        kind = 1; } extensions 100 to max; message Line { reserved 3; reserved 9; reserved \"w\"; reserved \"x\"; \
        optional bytes raw = 1 [default = \"\\377\\n\"]; } } enum Kind { reserved 5 to max; option allow_alias = true; \
        A = 1 [deprecated = true]; B = 1; } extend .shop.Order { optional int32 extra = 100; } service Till { \
        rpc Pay (stream .shop.Order) returns (.shop.Order.Line) { option deprecated = true; }; }";
    assert_eq!(one_line(&normal), expected);
    assert_eq!(printed(&parse(&normal), true), normal);
}

#[test]
fn extensions_can_be_left_out() {
    let text = parse(SHOP).formatted("ignore_extensions", &mut WorkBudget::default()).unwrap().unwrap();
    assert!(text.contains("(confluent.field_meta)") && text.contains("lines = 2;"), "{text}");
    assert!(!text.contains("exten"), "{text}");
}

#[test]
fn a_descriptor_keeps_map_entries_until_it_is_normalised() {
    let text = parse(&proto3(
        "package p; import 'confluent/meta.proto'; message M { map<string, M> by_id = 1; optional bytes d = 2
         [(confluent.field_meta) = { params: [{ key: 'scale', value: '2' }, { key: 'k', value: 'v' }] }]; }",
    ));
    let described = parse(&serialized(&text));
    let expected = "syntax = \"proto3\"; package p; import \"confluent/meta.proto\"; message M { repeated \
        .p.M.ByIdEntry by_id = 1; optional bytes d = 2 [(confluent.field_meta) = { params: [ { value: \"2\", key: \
        \"scale\" }, { key: \"k\", value: \"v\" } ] }]; message ByIdEntry { option map_entry = true; string key = 1; \
        .p.M value = 2; } }";
    assert_eq!(one_line(&printed(&described, false)), expected);
    assert_eq!(printed(&described, true), printed(&text, true));
}

#[test]
fn a_descriptor_keeps_custom_options_and_is_found_without_them() {
    let file = |option| {
        let extend = "extend .google.protobuf.MessageOptions { optional sint32 size = 5000; }";
        parse(&format!("import 'google/protobuf/descriptor.proto'; message M {{ {option} }} {extend}"))
    };
    let with = file("option (size) = -3;");
    let without = file("");
    let described = parse(&serialized(&with));
    assert_eq!(printed(&described, false), printed(&with, false));
    assert_eq!(described.identity(&mut WorkBudget::default()).unwrap(), printed(&without, false));
}

#[test]
fn what_only_confluent_accepts_still_gives_a_descriptor_that_loads() {
    for text in [
        "message M { int32 a = 1; string b = 1; string a = 2; int32 c = 0; oneof o {} }",
        "enum E { A = 1; } enum F { B = -1; A = 0; C = 0; } enum G {}",
        "option (undeclared) = 1; option neither = 2; message M { int32 a = 1 [deprecated = 7, default = 3]; }",
        "import 'nowhere.proto'; message M {}",
        "message M { google.protobuf.Timestamp at = 1; }",
        "package my-shop; message M { M my-field = 1; optional int32 a = 2; oneof _a { int32 b = 3; } }",
    ] {
        let bytes = STANDARD.decode(serialized(&parse(&proto3(text)))).unwrap();
        let loaded = DescriptorPool::global().decode_file_descriptor_proto(&bytes[..]);
        assert!(loaded.is_ok(), "{text}: {loaded:?}");
    }
}

#[test]
fn mistakes_are_refused_with_their_cause() {
    for (text, words) in [
        ("message M {\n  optional int32 a = 1\n}", "line 3, column 1: expected ';' but found '}'"),
        ("edition = \"2023\";", "editions are not supported"),
        ("syntax = \"proto4\";", "proto2 or proto3"),
        ("package p; syntax = \"proto3\";", "first statement"),
        ("message M { int32 a = 1; }", "expected optional, required or repeated"),
        ("syntax = 'proto3'; message M { required int32 a = 1; }", "required fields are not allowed"),
        ("message M { optional Nothing a = 1; }", "Could not resolve type: Nothing"),
        ("message M { map<string, Nothing> a = 1; }", "Could not resolve type: Nothing"),
        ("service S { rpc R (A) returns (A); }", "Could not resolve type: A"),
        ("message M { map<float, M> a = 1; }", "a map key"),
        ("message M {} enum M {}", "M is already defined"),
        ("message M { optional int32 a = 99999999999; }", "32-bit integer"),
        ("message M { /* é", "unterminated comment"),
        ("option a = \"é\\", "unterminated string"),
        ("{\"type\": \"string\"}", "expected a word"),
        ("abcd", "not a .proto file or a base64-encoded descriptor"),
        (&STANDARD.encode(b"\x22\x05\x0a\x03a{}"), "\"a{}\" is not a valid name"),
    ] {
        assert_refused(parse_with(text, &[]), words);
    }
    assert_refused(parse_with("", &[("a.proto", "message {")]), "in reference a.proto: syntax error");
}

#[test]
fn a_stored_schema_may_name_unknown_types() {
    let budget = &mut WorkBudget::default();
    let stored = ProtobufSchema::parse("message M { Gone a = 1; }", &[], Strictness::Stored, budget).unwrap();
    assert_eq!(printed(&stored, false), "\nmessage M {\n  Gone a = 1;\n}\n");
    assert_eq!(stored.reads(&stored, budget), Ok(Vec::new()));
}

#[test]
fn a_reference_replaces_a_built_in_file() {
    let own = [("google/type/date.proto", "package google.type; message Day {}")];
    assert!(parse_with("message M { optional google.type.Day d = 1; }", &own).is_ok());
    assert_refused(parse_with("message M { optional google.type.Date d = 1; }", &own), "google.type.Date");
}

#[test]
fn records_are_named_by_position() {
    let schema = parse(SHOP);
    let names = [&[][..], &[0, 0], &[1], &[0, -1]].map(|indexes| schema.record_name(indexes));
    assert_eq!(names, [Some("shop.Order".into()), Some("shop.Order.Line".into()), None, None]);
    assert!(schema.has_field("rate") && schema.has_field("cash") && !schema.has_field("raw"));
    assert_eq!(parse("import public 'google/type/date.proto';").record_name(&[]).unwrap(), "google.type.Date");
}
