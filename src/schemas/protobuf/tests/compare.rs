//! Tests of each compatibility rule, in both directions.

use super::{ProtobufSchema, parse, parse_with, proto3, serialized};
use crate::budget::WorkBudget;

fn findings(reader: &ProtobufSchema, writer: &ProtobufSchema) -> String {
    let found = reader.reads(writer, &mut WorkBudget::default()).unwrap();
    found.iter().map(|one| one.error_type).collect::<Vec<_>>().join(" ")
}

/// `backward` is what the new schema finds as a reader, `forward` what the old one finds. Descriptors give the same.
#[track_caller]
fn check_files(old: &str, new: &str, backward: &str, forward: &str) {
    let old = parse(old);
    let new = parse(new);
    assert_eq!((&*findings(&new, &old), &*findings(&old, &new)), (backward, forward));
    let described = parse(&serialized(&old));
    assert_eq!((&*findings(&new, &described), &*findings(&described, &new)), (backward, forward));
}

#[track_caller]
fn check(old: &str, new: &str, backward: &str, forward: &str) {
    let file = |body| proto3(&format!("message M {{ {body} }} message A {{}} message B {{}} enum E {{ Z = 0; }}"));
    check_files(&file(old), &file(new), backward, forward);
}

#[test]
fn of_a_file_only_the_package_counts() {
    let old = "package p; message A { optional int32 a = 1; } message B {}";
    let new = "package p; import 'google/protobuf/any.proto'; option go_package = 'x'; message B { reserved 4; }
        message A { int32 a = 1; } service S { rpc R (A) returns (B); }";
    check_files(old, &proto3(new), "", "");
    check_files(old, &old.replace("package p", "package q"), "PACKAGE_CHANGED", "PACKAGE_CHANGED");
    check_files(old, &old.replace("package p;", ""), "PACKAGE_CHANGED", "PACKAGE_CHANGED");
}

#[test]
fn messages_may_be_added_and_enums_changed() {
    check_files("message A {}", "message A {} message B {}", "", "MESSAGE_REMOVED");
    check_files("message A {}", "message B {}", "MESSAGE_REMOVED", "MESSAGE_REMOVED");
    check("message N {}", "message N { message O {} }", "", "MESSAGE_REMOVED");
    check("map<string, int32> m = 1;", "", "", "");
    check("enum F { X = 0; Y = 1; }", "enum F { W = 0; V = 2; }", "", "");
    check("enum F { X = 0; }", "", "", "");
}

#[test]
fn fields_come_and_go_unless_they_are_required() {
    check("int32 a = 1;", "int32 renamed = 1; string b = 2;", "", "");
    let required = "message M { required int32 a = 1; }";
    check_files("message M {}", required, "REQUIRED_FIELD_ADDED", "REQUIRED_FIELD_REMOVED");
}

#[test]
fn scalars_change_within_their_group() {
    let groups =
        ["int32 int64 uint32 uint64 bool E", "sint32 sint64", "string bytes", "fixed32 sfixed32", "fixed64 sfixed64"];
    let groups = groups.into_iter().chain(["float", "double"]);
    let types: Vec<_> = groups.flat_map(|group| group.split(' ').map(move |name| (group, name))).collect();
    for (old_group, old) in &types {
        for (new_group, new) in &types {
            let found = if old_group == new_group { "" } else { "FIELD_SCALAR_KIND_CHANGED" };
            check(&format!("{old} a = 1;"), &format!("{new} a = 1;"), found, found);
        }
    }
}

#[test]
fn kinds_stay_and_maps_follow_the_rules_of_their_parts() {
    for (old, new, found) in [
        ("bytes", "A", "FIELD_KIND_CHANGED"),
        ("E", "A", "FIELD_KIND_CHANGED"),
        ("repeated A", "map<string, A>", "FIELD_KIND_CHANGED"),
        ("string", "map<string, string>", "FIELD_KIND_CHANGED"),
        ("map<int32, string>", "map<int64, bytes>", ""),
        ("map<int32, string>", "map<string, string>", "FIELD_SCALAR_KIND_CHANGED"),
        ("map<int32, string>", "map<int32, float>", "FIELD_SCALAR_KIND_CHANGED"),
        ("map<int32, string>", "map<int32, A>", "FIELD_KIND_CHANGED"),
        ("map<int32, A>", "map<int32, B>", "FIELD_NAMED_TYPE_CHANGED"),
        ("A", "B", "FIELD_NAMED_TYPE_CHANGED"),
        ("A", ".A", ""),
    ] {
        check(&format!("{old} a = 1;"), &format!("{new} a = 1;"), found, found);
    }
}

#[test]
fn imported_messages_are_compared_by_their_fields() {
    let with = |package: &str, fields: &str| {
        let imported = proto3(&format!("package {package}; message T {{ T again = 9; {fields} }}"));
        let text = proto3(&format!("import 't.proto'; message M {{ {package}.T t = 1; }}"));
        parse_with(&text, &[("t.proto", &imported)]).unwrap()
    };
    let old = with("v1", "int32 a = 1;");
    let changed = "FIELD_SCALAR_KIND_CHANGED FIELD_NAMED_TYPE_CHANGED";
    for (new, found) in [(with("v2", "int64 a = 1; bool b = 2;"), ""), (with("v1", "string a = 1;"), changed)] {
        assert_eq!((&*findings(&new, &old), &*findings(&old, &new)), (found, found));
    }
}

#[test]
fn only_the_written_label_of_a_number_counts() {
    let changed = "FIELD_NUMERIC_LABEL_CHANGED";
    for (name, found) in
        [("int32", changed), ("double", changed), ("E", changed), ("string", ""), ("bytes", ""), ("A", "")]
    {
        check(&format!("optional {name} a = 1;"), &format!("repeated {name} a = 1;"), found, found);
        check(&format!("{name} a = 1;"), &format!("repeated {name} a = 1;"), "", "");
    }
}

#[test]
fn oneofs_grow() {
    let one = "oneof o { int32 a = 1; }";
    let two = "oneof o { int32 a = 1; int32 b = 2; }";
    check("", two, "", "");
    let doubled = parse(&proto3(&format!("message M {{ int32 c = 1; {two} }}")));
    assert_eq!(findings(&doubled, &doubled), "");
    check(one, two, "", "ONEOF_FIELD_REMOVED");
    check("int32 a = 1;", two, "", "");
    check("int32 a = 1; int32 b = 2;", two, "MULTIPLE_FIELDS_MOVED_TO_ONEOF", "");
    check(&format!("{one} int32 b = 2;"), two, "FIELD_MOVED_TO_EXISTING_ONEOF", "ONEOF_FIELD_REMOVED");
    check(one, "oneof o { string a = 1; }", "FIELD_SCALAR_KIND_CHANGED", "FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn a_finding_names_its_path_and_direction() {
    let file = |kind| parse(&proto3(&format!("message M {{ message N {{ oneof o {{ {kind} a = 3; }} }} }}")));
    let found = file("string").reads(&file("int32"), &mut WorkBudget::default()).unwrap();
    let expected = "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The kind of a SCALAR field at path \
        '#/M/N/o/3' in the new schema does not match its kind in the old schema\"}";
    assert_eq!(found[0].message(true), expected);
}
