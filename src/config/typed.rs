//! The Rust types of setting fields.
//!
//! Invariants: a type names the [`SettingType`] it is parsed as, so a row states its type once. A password is never
//! printed.

use std::fmt;

use super::value::{SettingType, SettingValue};

/// A Rust type that a setting can have.
pub trait TypedSetting: Sized {
    /// What its text is parsed as.
    const KIND: SettingType;

    /// The typed form of a parsed value; `None` if the value is not of this type.
    fn from_value(value: SettingValue) -> Option<Self>;

    /// The value of a setting that is unset and has no default; `None` if the type requires a value.
    fn absent() -> Option<Self> {
        None
    }
}

/// Returns the typed value of key `name`: its text, otherwise its default, otherwise null. Text that does not parse is
/// treated as absent. A default that does not parse is a bug in the table.
pub fn typed<T: TypedSetting>(name: &str, text: Option<String>, default: Option<&str>) -> T {
    let read = |text: &str| T::KIND.parse(text).ok().and_then(T::from_value);
    text.as_deref()
        .and_then(read)
        .or_else(|| default.and_then(read))
        .or_else(T::absent)
        .unwrap_or_else(|| panic!("the default of {name} does not fit its type"))
}

impl<T: TypedSetting> TypedSetting for Option<T> {
    const KIND: SettingType = T::KIND;

    fn from_value(value: SettingValue) -> Option<Self> {
        T::from_value(value).map(Some)
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl TypedSetting for bool {
    const KIND: SettingType = SettingType::Boolean;

    fn from_value(value: SettingValue) -> Option<Self> {
        if let SettingValue::Boolean(value) = value { Some(value) } else { None }
    }
}

impl TypedSetting for i16 {
    const KIND: SettingType = SettingType::Short;

    fn from_value(value: SettingValue) -> Option<Self> {
        i64::from_value(value)?.try_into().ok()
    }
}

impl TypedSetting for i32 {
    const KIND: SettingType = SettingType::Int;

    fn from_value(value: SettingValue) -> Option<Self> {
        i64::from_value(value)?.try_into().ok()
    }
}

impl TypedSetting for i64 {
    const KIND: SettingType = SettingType::Long;

    fn from_value(value: SettingValue) -> Option<Self> {
        if let SettingValue::Whole(value) = value { Some(value) } else { None }
    }
}

impl TypedSetting for f64 {
    const KIND: SettingType = SettingType::Double;

    fn from_value(value: SettingValue) -> Option<Self> {
        if let SettingValue::Real(value) = value { Some(value) } else { None }
    }
}

impl TypedSetting for String {
    const KIND: SettingType = SettingType::String;

    fn from_value(value: SettingValue) -> Option<Self> {
        if let SettingValue::Text(value) = value { Some(value) } else { None }
    }
}

impl TypedSetting for Vec<String> {
    const KIND: SettingType = SettingType::List;

    fn from_value(value: SettingValue) -> Option<Self> {
        if let SettingValue::List(value) = value { Some(value) } else { None }
    }
}

/// The name of a Java class. It is kept and described; it cannot be loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClassName(pub String);

impl TypedSetting for ClassName {
    const KIND: SettingType = SettingType::Class;

    fn from_value(value: SettingValue) -> Option<Self> {
        String::from_value(value).map(ClassName)
    }
}

/// A secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    pub(super) fn new(secret: &str) -> Password {
        Password(secret.to_owned())
    }

    /// The secret itself. Never log it.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl TypedSetting for Password {
    const KIND: SettingType = SettingType::Password;

    fn from_value(value: SettingValue) -> Option<Self> {
        String::from_value(value).map(Password)
    }
}

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SslClientAuth {
    None,
    Requested,
    Required,
}

impl TypedSetting for SslClientAuth {
    const KIND: SettingType = SettingType::String;

    fn from_value(value: SettingValue) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "none" => Some(SslClientAuth::None),
            "requested" => Some(SslClientAuth::Requested),
            "required" => Some(SslClientAuth::Required),
            _ => None,
        }
    }
}

/// `cleanup.policy`. If neither flag is set, records are kept without limit (Kafka 4.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

impl TypedSetting for CleanupPolicy {
    const KIND: SettingType = SettingType::List;

    fn from_value(value: SettingValue) -> Option<Self> {
        let words = Vec::<String>::from_value(value)?;
        let has = |word: &str| words.iter().any(|w| w == word);
        Some(CleanupPolicy { delete: has("delete"), compact: has("compact") })
    }
}

/// `compression.type`: how batches are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompressionType {
    /// As they were sent.
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl TypedSetting for CompressionType {
    const KIND: SettingType = SettingType::String;

    fn from_value(value: SettingValue) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "producer" => Some(CompressionType::Producer),
            "uncompressed" => Some(CompressionType::Uncompressed),
            "gzip" => Some(CompressionType::Gzip),
            "snappy" => Some(CompressionType::Snappy),
            "lz4" => Some(CompressionType::Lz4),
            "zstd" => Some(CompressionType::Zstd),
            _ => None,
        }
    }
}

/// `message.timestamp.type`: whose clock stamps a record (KIP-32).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's.
    LogAppendTime,
}

impl TypedSetting for TimestampType {
    const KIND: SettingType = SettingType::String;

    fn from_value(value: SettingValue) -> Option<Self> {
        match String::from_value(value)?.as_str() {
            "CreateTime" => Some(TimestampType::CreateTime),
            "LogAppendTime" => Some(TimestampType::LogAppendTime),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_beats_default_and_nonsense_counts_as_absent() {
        assert_eq!(typed::<i32>("key", Some(" 7 ".into()), Some("1")), 7);
        assert_eq!(typed::<i32>("key", Some("seven".into()), Some("1")), 1);
        assert_eq!(typed::<Option<i64>>("key", None, None), None);
        assert_eq!(typed::<Option<i64>>("key", Some("-1".into()), None), Some(-1));
    }

    #[test]
    fn words_become_types() {
        let policy = typed::<CleanupPolicy>("key", Some("compact, delete".into()), None);
        assert_eq!(policy, CleanupPolicy { delete: true, compact: true });
        let neither = typed::<CleanupPolicy>("key", Some(String::new()), Some("delete"));
        assert_eq!(neither, CleanupPolicy { delete: false, compact: false });
        assert_eq!(typed::<CompressionType>("key", Some("lz4".into()), None), CompressionType::Lz4);
    }

    #[test]
    fn passwords_do_not_print() {
        let password = typed::<Option<Password>>("key", Some("secret".into()), None);
        assert_eq!(password.as_ref().map(Password::reveal), Some("secret"));
        assert_eq!(format!("{password:?}"), "Some([hidden])");
    }
}
