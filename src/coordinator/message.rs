//! The format of keys and values in internal topics. It is the format of Kafka's generated messages, defined here by
//! tables of fields.
//!
//! Invariants: integers are big endian. Flexible versions (KIP-482) have compact lengths, and each of their structures
//! ends with tagged fields; a tagged field with its default value is omitted. Reading never panics, allocates no more
//! than the input contains, and copies all data out, so that small state never keeps a large read buffer in memory.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use ottla_base::ids::KafkaUuid;
use ottla_base::varint::put_varint;

/// The maximum length of a string in a non-flexible version, in bytes of UTF-8. Kafka rejects longer strings while it
/// parses a request. Code that takes names from a request must enforce this limit, and the writer asserts it.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Writes the content of a tagged field.
type TaggedField<'a> = &'a dyn Fn(&mut MessageWriter);

/// Writes the fields of one message.
pub struct MessageWriter {
    bytes: BytesMut,
    pub version: i16,
    is_flexible: bool,
}

/// Reads the fields of one message.
pub struct MessageReader<'a> {
    rest: &'a [u8],
    pub version: i16,
    is_flexible: bool,
}

/// A type that can be a field of a message.
pub trait MessageField: Sized {
    /// True if a tagged field of this type is written even when it has its default value.
    const IS_ALWAYS_TAGGED: bool = false;

    fn write(&self, out: &mut MessageWriter);
    /// Reads a field. `name` is used in the error message, which describes what is wrong with the bytes.
    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Self, String>;

    /// Writes the field as the content of a tag.
    fn write_tagged(&self, out: &mut MessageWriter) {
        self.write(out);
    }

    fn read_tagged(message: &mut MessageReader<'_>, name: &str) -> Result<Self, String> {
        Self::read(message, name)
    }
}

/// A value in an internal topic: its version, an i16, and the fields of that version.
pub trait RecordValue: MessageField {
    /// The newest version that can be read. All earlier versions can be read too.
    const VERSION_MAX: i16;
    /// The first version that is flexible.
    const VERSION_FLEXIBLE: i16;

    /// The version to write.
    fn version(&self) -> i16;

    /// Fills in the fields that an old version lacks, by deriving them from other fields.
    fn complete(&mut self) {}

    fn encode(&self) -> Bytes {
        self.encode_as(self.version())
    }

    /// Encodes the value in the version that its reader requested.
    fn encode_as(&self, version: i16) -> Bytes {
        let bytes = BytesMut::with_capacity(64);
        let mut out = MessageWriter { bytes, version, is_flexible: version >= Self::VERSION_FLEXIBLE };
        version.write(&mut out);
        self.write(&mut out);
        out.bytes.freeze()
    }

    /// Decodes a value that a client sent, and returns it with its version. For future versions, which only append
    /// fields, the known fields are read.
    fn decode_from_client(bytes: &[u8]) -> Result<(i16, Self), String> {
        let mut message = MessageReader { rest: bytes, version: 0, is_flexible: false };
        let version = i16::read(&mut message, "version")?;
        if version < 0 {
            return Err(format!("invalid value version {version}"));
        }
        message.version = version.min(Self::VERSION_MAX);
        message.is_flexible = message.version >= Self::VERSION_FLEXIBLE;
        Ok((version, Self::read(&mut message, "value")?))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut message = MessageReader { rest: bytes, version: 0, is_flexible: false };
        let version = i16::read(&mut message, "version")?;
        if !(0..=Self::VERSION_MAX).contains(&version) {
            return Err(format!("unknown value version {version}"));
        }
        message.version = version;
        message.is_flexible = version >= Self::VERSION_FLEXIBLE;
        let mut value = Self::read(&mut message, "value")?;
        message.end()?;
        value.complete();
        Ok(value)
    }
}

/// Encodes the fields of a request or response in a flexible version.
pub fn encode_message(message: &impl MessageField, version: i16) -> Bytes {
    let mut out = MessageWriter { bytes: BytesMut::with_capacity(256), version, is_flexible: true };
    message.write(&mut out);
    out.bytes.freeze()
}

/// Decodes the fields of a request or response in a flexible version. Also returns the number of trailing bytes.
pub fn decode_message<T: MessageField>(bytes: &[u8], version: i16) -> Result<(T, usize), String> {
    let mut message = MessageReader { rest: bytes, version, is_flexible: true };
    let value = T::read(&mut message, "message")?;
    Ok((value, message.rest.len()))
}

/// Writes a key: the type of its record, then its fields.
pub fn encode_key(record_type: i16, key: &impl MessageField) -> Bytes {
    let mut out = MessageWriter { bytes: BytesMut::with_capacity(64), version: 0, is_flexible: false };
    record_type.write(&mut out);
    key.write(&mut out);
    out.bytes.freeze()
}

/// Reads the type of a record from its key, and returns a reader of the key's fields.
pub fn decode_key(bytes: &[u8]) -> Result<(i16, MessageReader<'_>), String> {
    let mut message = MessageReader { rest: bytes, version: 0, is_flexible: false };
    Ok((i16::read(&mut message, "record type")?, message))
}

impl MessageWriter {
    /// Writes a length: an i16 for strings, and an i32 for bytes and arrays. Flexible versions write length + 1 as a
    /// varint instead. -1 means null.
    fn length(&mut self, length: Option<usize>, is_string: bool) {
        // Every field comes from a request, and requests are smaller than this limit.
        let length = length.map_or(-1, |length| i32::try_from(length).expect("a field is shorter than 2 GiB"));
        if self.is_flexible {
            self.varint(length.wrapping_add(1) as u32);
        } else if is_string {
            self.bytes.put_i16(i16::try_from(length).expect("names from requests fit a record"));
        } else {
            self.bytes.put_i32(length);
        }
    }

    fn varint(&mut self, value: u32) {
        put_varint(&mut self.bytes, value.into());
    }

    /// Ends a structure with its tagged fields, in the order of their tags.
    pub fn tagged_fields(&mut self, fields: &[(u32, TaggedField<'_>)]) {
        if !self.is_flexible {
            return;
        }
        self.varint(fields.len() as u32);
        for (tag, write) in fields {
            let bytes = BytesMut::new();
            let version = self.version;
            let mut field = MessageWriter { bytes, version, is_flexible: true };
            write(&mut field);
            self.varint(*tag);
            self.varint(field.bytes.len() as u32);
            self.bytes.put_slice(&field.bytes);
        }
    }
}

impl<'a> MessageReader<'a> {
    fn take(&mut self, length: usize, name: &str) -> Result<&'a [u8], String> {
        let missing = || format!("{name} needs {length} bytes, but only {} remain", self.rest.len());
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(missing)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self, name: &str) -> Result<[u8; N], String> {
        let mut array = [0u8; N];
        array.copy_from_slice(self.take(N, name)?);
        Ok(array)
    }

    fn varint(&mut self, name: &str) -> Result<u32, String> {
        let mut value: u64 = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array::<1>(name)?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| format!("{name}: varint exceeds 32 bits"));
            }
        }
        Err(format!("{name}: varint is longer than 5 bytes"))
    }

    /// Reads what [`MessageWriter::length`] writes.
    fn length(&mut self, is_string: bool, name: &str) -> Result<Option<usize>, String> {
        let length = match (self.is_flexible, is_string) {
            (true, _) => i64::from(self.varint(name)?) - 1,
            (false, true) => i64::from(i16::read(self, name)?),
            (false, false) => i64::from(i32::read(self, name)?),
        };
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| format!("{name} has invalid length {length}")),
        }
    }

    /// Reads the tagged fields at the end of a structure. `read` decodes a field if it knows the tag.
    pub fn tagged_fields(
        &mut self,
        mut read: impl FnMut(u32, &mut MessageReader<'a>) -> Result<bool, String>,
    ) -> Result<(), String> {
        if !self.is_flexible {
            return Ok(());
        }
        for _ in 0..self.varint("tagged fields")? {
            let tag = self.varint("tag")?;
            let length = self.varint("tagged field")? as usize;
            let rest = self.take(length, "tagged field")?;
            let mut field = MessageReader { rest, ..*self };
            if read(tag, &mut field)? {
                field.end()?;
            }
        }
        Ok(())
    }

    /// Fails if bytes are left over.
    pub fn end(&self) -> Result<(), String> {
        if self.rest.is_empty() { Ok(()) } else { Err(format!("{} unexpected trailing bytes", self.rest.len())) }
    }
}

macro_rules! integer_fields {
    ($($integer:ty)*) => {$(
        impl MessageField for $integer {
            fn write(&self, out: &mut MessageWriter) {
                out.bytes.put_slice(&self.to_be_bytes());
            }

            fn read(message: &mut MessageReader<'_>, name: &str) -> Result<$integer, String> {
                Ok(<$integer>::from_be_bytes(message.array(name)?))
            }
        }
    )*};
}

integer_fields! { i8 i16 i32 i64 u16 u128 }

impl MessageField for bool {
    fn write(&self, out: &mut MessageWriter) {
        i8::from(*self).write(out);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<bool, String> {
        Ok(i8::read(message, name)? != 0)
    }
}

/// An optional timestamp, encoded as -1 if it is absent.
impl MessageField for Option<i64> {
    fn write(&self, out: &mut MessageWriter) {
        self.unwrap_or(-1).write(out);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Option<i64>, String> {
        Ok(Some(i64::read(message, name)?).filter(|value| *value != -1))
    }
}

impl MessageField for KafkaUuid {
    fn write(&self, out: &mut MessageWriter) {
        { self.0 }.write(out);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<KafkaUuid, String> {
        u128::read(message, name).map(KafkaUuid)
    }
}

impl MessageField for Option<Arc<str>> {
    fn write(&self, out: &mut MessageWriter) {
        out.length(self.as_ref().map(|text| text.len()), true);
        out.bytes.put_slice(self.as_deref().unwrap_or_default().as_bytes());
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Option<Arc<str>>, String> {
        let Some(length) = message.length(true, name)? else { return Ok(None) };
        let text =
            std::str::from_utf8(message.take(length, name)?).map_err(|_| format!("{name} is not valid UTF-8"))?;
        Ok(Some(Arc::from(text)))
    }
}

impl MessageField for Arc<str> {
    fn write(&self, out: &mut MessageWriter) {
        out.length(Some(self.len()), true);
        out.bytes.put_slice(self.as_bytes());
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Arc<str>, String> {
        Option::<Arc<str>>::read(message, name)?.ok_or_else(|| format!("{name} is null"))
    }
}

impl MessageField for Bytes {
    fn write(&self, out: &mut MessageWriter) {
        out.length(Some(self.len()), false);
        out.bytes.put_slice(self);
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Bytes, String> {
        let length = message.length(false, name)?.ok_or_else(|| format!("{name} is null"))?;
        Ok(Bytes::copy_from_slice(message.take(length, name)?))
    }
}

impl MessageField for Option<Bytes> {
    fn write(&self, out: &mut MessageWriter) {
        out.length(self.as_ref().map(Bytes::len), false);
        out.bytes.put_slice(self.as_deref().unwrap_or_default());
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Option<Bytes>, String> {
        let Some(length) = message.length(false, name)? else { return Ok(None) };
        Ok(Some(Bytes::copy_from_slice(message.take(length, name)?)))
    }
}

/// A nullable structure. A leading byte is 1 if the structure is present, and otherwise -1 (or 0 in a tagged field).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NullableStruct<T>(pub Option<T>);

impl<T: MessageField> MessageField for NullableStruct<T> {
    /// Kafka reads a missing tag as a structure of default values, not as null. Ottla reads it as null, because it once
    /// wrote null that way, and no member written by Kafka has a structure of default values.
    const IS_ALWAYS_TAGGED: bool = true;

    fn write(&self, out: &mut MessageWriter) {
        let presence: i8 = if self.0.is_some() { 1 } else { -1 };
        presence.write(out);
        if let Some(value) = &self.0 {
            value.write(out);
        }
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<NullableStruct<T>, String> {
        let is_present = i8::read(message, name)? >= 0;
        Ok(NullableStruct(if is_present { Some(T::read(message, name)?) } else { None }))
    }

    fn write_tagged(&self, out: &mut MessageWriter) {
        out.varint(u32::from(self.0.is_some()));
        self.0.iter().for_each(|value| value.write(out));
    }

    fn read_tagged(message: &mut MessageReader<'_>, name: &str) -> Result<NullableStruct<T>, String> {
        let is_present = message.varint(name)? != 0;
        Ok(NullableStruct(if is_present { Some(T::read(message, name)?) } else { None }))
    }
}

/// An array that may be null.
impl<T: MessageField> MessageField for Option<Vec<T>> {
    fn write(&self, out: &mut MessageWriter) {
        out.length(self.as_ref().map(Vec::len), false);
        self.iter().flatten().for_each(|element| element.write(out));
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Option<Vec<T>>, String> {
        let Some(count) = message.length(false, name)? else { return Ok(None) };
        // The count is not trusted for allocation: each element must be backed by bytes in the input.
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(T::read(message, name)?);
        }
        Ok(Some(elements))
    }
}

impl<T: MessageField> MessageField for Vec<T> {
    fn write(&self, out: &mut MessageWriter) {
        out.length(Some(self.len()), false);
        self.iter().for_each(|element| element.write(out));
    }

    fn read(message: &mut MessageReader<'_>, name: &str) -> Result<Vec<T>, String> {
        Option::<Vec<T>>::read(message, name)?.ok_or_else(|| format!("{name} is null"))
    }

    /// Kafka's tagged arrays may be null, which is equivalent to an empty array.
    fn read_tagged(message: &mut MessageReader<'_>, name: &str) -> Result<Vec<T>, String> {
        Option::<Vec<T>>::read(message, name).map(Option::unwrap_or_default)
    }
}

/// Defines a structure by the table of its fields, in Kafka's order, with its encoding:
///
/// ```text
/// structure! {
///     /// A committed offset.
///     pub struct OffsetValue {
///         pub offset: i64;                                  in every version
///         pub leader_epoch: i32 = -1, in 3..;               from version 3 on; -1 in older ones
///         pub topic_id: KafkaUuid = KafkaUuid::ZERO, in 4.., tag 0;     as tagged field 0
///     }
/// }
/// ```
#[macro_export]
macro_rules! structure {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {$(
            $(#[$field_attribute:meta])*
            pub $field:ident: $type:ty $(= $default:expr, in $versions:expr $(, tag $tag:literal)?)?;
        )*}
    ) => {
        $(#[$attribute])*
        pub struct $name {$(
            $(#[$field_attribute])*
            pub $field: $type,
        )*}

        impl $crate::message::MessageField for $name {
            fn write(&self, out: &mut $crate::message::MessageWriter) {
                #[allow(unused_mut)]
                let mut tagged: Vec<(u32, &dyn Fn(&mut $crate::message::MessageWriter))> = Vec::new();
                $(
                    let write = structure!(@writer self.$field $($(, $tag)?)?);
                    structure!(@write self.$field, $type, write, out, tagged $(, $default, $versions $(, $tag)?)?);
                )*
                out.tagged_fields(&tagged);
            }

            fn read(message: &mut $crate::message::MessageReader<'_>, _: &str) -> Result<$name, String> {
                $(
                    #[allow(unused_mut)]
                    let mut $field: $type =
                        structure!(@read message, stringify!($field) $(, $default, $versions $(, $tag)?)?);
                )*
                message.tagged_fields(|_tag, _field| {
                    $($($(if _tag == $tag {
                        $field = $crate::message::MessageField::read_tagged(_field, stringify!($field))?;
                        return Ok(true);
                    })?)?)*
                    Ok(false)
                })?;
                Ok($name { $($field),* })
            }
        }
    };
    (@writer $value:expr) => {
        |out: &mut $crate::message::MessageWriter| $value.write(out)
    };
    (@writer $value:expr, $tag:literal) => {
        |out: &mut $crate::message::MessageWriter| $value.write_tagged(out)
    };
    (@write $value:expr, $type:ty, $write:ident, $out:ident, $tagged:ident) => {
        $write($out)
    };
    (@write $value:expr, $type:ty, $write:ident, $out:ident, $tagged:ident, $default:expr, $versions:expr) => {
        if ($versions).contains(&$out.version) {
            $write($out);
        }
    };
    (
        @write $value:expr, $type:ty, $write:ident, $out:ident, $tagged:ident,
        $default:expr, $versions:expr, $tag:literal
    ) => {
        let is_always_tagged = <$type as $crate::message::MessageField>::IS_ALWAYS_TAGGED;
        if ($versions).contains(&$out.version) && (is_always_tagged || $value != $default) {
            $tagged.push(($tag, &$write));
        }
    };
    (@read $message:ident, $name:expr) => {
        $crate::message::MessageField::read($message, $name)?
    };
    (@read $message:ident, $name:expr, $default:expr, $versions:expr) => {
        if ($versions).contains(&$message.version) {
            $crate::message::MessageField::read($message, $name)?
        } else {
            $default
        }
    };
    (@read $message:ident, $name:expr, $default:expr, $versions:expr, $tag:literal) => {
        $default
    };
}

/// For values that have only ever had one version, which is flexible.
macro_rules! of_one_version {
    ($($value:ty)*) => {$(
        impl $crate::message::RecordValue for $value {
            const VERSION_MAX: i16 = 0;
            const VERSION_FLEXIBLE: i16 = 0;

            fn version(&self) -> i16 {
                0
            }
        }
    )*};
}

/// Defines the records of an internal topic as a table. Each row has the record type numbers used in keys (the first is
/// the one written), the enum variant, the key type and the value type. A record without a value is a tombstone.
macro_rules! record_types {
    (
        $(#[$attribute:meta])*
        pub enum $name:ident {$(
            $(#[$variant_attribute:meta])*
            $written:literal $(| $read:literal)* => $variant:ident($key:ty, $value:ty);
        )*}
    ) => {
        $(#[$attribute])*
        pub enum $name {$(
            $(#[$variant_attribute])*
            $variant($key, Option<$value>),
        )*}

        impl $name {
            /// Key and value bytes.
            pub fn encode(&self) -> (Bytes, Option<Bytes>) {
                match self {$(
                    $name::$variant(key, value) => (encode_key($written, key), value.as_ref().map(RecordValue::encode)),
                )*}
            }

            /// Decodes a record. Returns `None` if its type is not in the table. The error describes what is wrong with
            /// the bytes.
            pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<$name>, String> {
                let (record_type, mut message) = decode_key(key)?;
                match record_type {
                    $($written $(| $read)* => {
                        let key = MessageField::read(&mut message, "key")?;
                        message.end()?;
                        Ok(Some($name::$variant(key, value.map(RecordValue::decode).transpose()?)))
                    })*
                    _ => Ok(None),
                }
            }
        }
    };
}

pub(super) use of_one_version;
pub(super) use record_types;
pub use structure;
