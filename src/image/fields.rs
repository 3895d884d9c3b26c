//! Bounds-checked field encoding for metadata records, Raft entries and snapshots.
//!
//! Invariants: integers are big-endian. A length or count is a `u32`, and is checked against the remaining bytes before
//! anything is allocated. Reading never panics and never reads past the end. Pure.

use std::collections::BTreeMap;
use std::fmt;

use ottla_base::ids::{BrokerId, KafkaUuid};

/// A decoding error, with a description of what is malformed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedMetadata(pub &'static str);

impl fmt::Display for MalformedMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "malformed metadata: {}", self.0)
    }
}

impl std::error::Error for MalformedMetadata {}

impl From<MalformedMetadata> for std::io::Error {
    fn from(malformed: MalformedMetadata) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, malformed)
    }
}

/// Appends fields to a buffer.
#[derive(Default)]
pub struct FieldWriter {
    bytes: Vec<u8>,
}

impl FieldWriter {
    pub fn new() -> FieldWriter {
        FieldWriter::default()
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub fn u8(&mut self, value: u8) {
        self.bytes.push(value);
    }

    pub fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    pub fn u16(&mut self, value: u16) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn i16(&mut self, value: i16) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u32(&mut self, value: u32) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn u64(&mut self, value: u64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.bytes.extend_from_slice(&value.to_be_bytes());
    }

    pub fn uuid(&mut self, value: KafkaUuid) {
        self.bytes.extend_from_slice(&value.0.to_be_bytes());
    }

    pub fn broker(&mut self, value: BrokerId) {
        self.i32(value.0);
    }

    /// A length or count. Nothing that is written comes near 4 GiB: requests are bounded by `socket.request.max.bytes`.
    pub fn count(&mut self, value: usize) {
        assert!(value <= u32::MAX as usize, "a metadata field of {value} elements");
        self.u32(value as u32);
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.bytes.extend_from_slice(value);
    }

    /// Appends bytes that extend to the end of the buffer, without a length prefix.
    pub fn rest(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
    }

    pub fn str(&mut self, value: &str) {
        self.bytes(value.as_bytes());
    }

    /// A presence byte, then the value.
    pub fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut FieldWriter, T)) {
        self.bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }

    pub fn list<T>(&mut self, values: impl ExactSizeIterator<Item = T>, mut write: impl FnMut(&mut FieldWriter, T)) {
        self.count(values.len());
        for value in values {
            write(self, value);
        }
    }

    pub fn brokers(&mut self, values: &[BrokerId]) {
        self.list(values.iter(), |out, id| out.broker(*id));
    }

    pub fn uuids(&mut self, values: &[KafkaUuid]) {
        self.list(values.iter(), |out, id| out.uuid(*id));
    }

    /// Version ranges by feature name.
    pub fn ranges(&mut self, values: &BTreeMap<String, (i16, i16)>) {
        self.list(values.iter(), |out, (name, (min, max))| {
            out.str(name);
            out.i16(*min);
            out.i16(*max);
        });
    }

    /// Writes a length-prefixed body, so that a reader can skip fields that it does not know.
    pub fn body(&mut self, write: impl FnOnce(&mut FieldWriter)) {
        let at = self.bytes.len();
        self.u32(0);
        write(self);
        let length = self.bytes.len() - at - 4;
        assert!(length <= u32::MAX as usize, "a metadata body of {length} bytes");
        self.bytes[at..at + 4].copy_from_slice(&(length as u32).to_be_bytes());
    }
}

/// Takes fields off the front of a slice.
pub struct FieldReader<'a> {
    left: &'a [u8],
}

impl<'a> FieldReader<'a> {
    pub fn new(bytes: &'a [u8]) -> FieldReader<'a> {
        FieldReader { left: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Everything that is left.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.left)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], MalformedMetadata> {
        let (taken, left) = self.left.split_at_checked(length).ok_or(MalformedMetadata("truncated data"))?;
        self.left = left;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], MalformedMetadata> {
        let (taken, left) = self.left.split_first_chunk::<N>().ok_or(MalformedMetadata("truncated data"))?;
        self.left = left;
        Ok(*taken)
    }

    pub fn u8(&mut self) -> Result<u8, MalformedMetadata> {
        Ok(u8::from_be_bytes(self.array()?))
    }

    pub fn bool(&mut self) -> Result<bool, MalformedMetadata> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(MalformedMetadata("a boolean field must be 0 or 1")),
        }
    }

    pub fn u16(&mut self) -> Result<u16, MalformedMetadata> {
        Ok(u16::from_be_bytes(self.array()?))
    }

    pub fn i16(&mut self) -> Result<i16, MalformedMetadata> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    pub fn u32(&mut self) -> Result<u32, MalformedMetadata> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    pub fn i32(&mut self) -> Result<i32, MalformedMetadata> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub fn u64(&mut self) -> Result<u64, MalformedMetadata> {
        Ok(u64::from_be_bytes(self.array()?))
    }

    pub fn i64(&mut self) -> Result<i64, MalformedMetadata> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    pub fn uuid(&mut self) -> Result<KafkaUuid, MalformedMetadata> {
        Ok(KafkaUuid(u128::from_be_bytes(self.array()?)))
    }

    pub fn broker(&mut self) -> Result<BrokerId, MalformedMetadata> {
        Ok(BrokerId(self.i32()?))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], MalformedMetadata> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    pub fn str(&mut self) -> Result<&'a str, MalformedMetadata> {
        std::str::from_utf8(self.bytes()?).map_err(|_| MalformedMetadata("invalid UTF-8"))
    }

    pub fn string(&mut self) -> Result<String, MalformedMetadata> {
        self.str().map(str::to_owned)
    }

    pub fn optional<T>(
        &mut self,
        read: impl FnOnce(&mut FieldReader<'a>) -> Result<T, MalformedMetadata>,
    ) -> Result<Option<T>, MalformedMetadata> {
        if self.bool()? { read(self).map(Some) } else { Ok(None) }
    }

    /// A list whose elements take at least `element_bytes_min` bytes each, which bounds what is allocated.
    pub fn list<T>(
        &mut self,
        element_bytes_min: usize,
        mut read: impl FnMut(&mut FieldReader<'a>) -> Result<T, MalformedMetadata>,
    ) -> Result<Vec<T>, MalformedMetadata> {
        let count = self.u32()? as usize;
        if count > self.left.len() / element_bytes_min.max(1) {
            return Err(MalformedMetadata("list length exceeds the remaining bytes"));
        }
        let mut values = Vec::with_capacity(count);
        for _ in 0..count {
            values.push(read(self)?);
        }
        Ok(values)
    }

    pub fn brokers(&mut self) -> Result<Vec<BrokerId>, MalformedMetadata> {
        self.list(4, FieldReader::broker)
    }

    pub fn uuids(&mut self) -> Result<Vec<KafkaUuid>, MalformedMetadata> {
        self.list(16, FieldReader::uuid)
    }

    pub fn ranges(&mut self) -> Result<BTreeMap<String, (i16, i16)>, MalformedMetadata> {
        let rows = self.list(8, |fields| Ok((fields.string()?, (fields.i16()?, fields.i16()?))))?;
        Ok(rows.into_iter().collect())
    }

    /// A reader of exactly the next body.
    pub fn body(&mut self) -> Result<FieldReader<'a>, MalformedMetadata> {
        Ok(FieldReader::new(self.bytes()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_longer_than_its_bytes_allocates_nothing() {
        let mut out = FieldWriter::new();
        out.u32(u32::MAX);
        let bytes = out.into_bytes();
        assert_eq!(
            FieldReader::new(&bytes).brokers(),
            Err(MalformedMetadata("list length exceeds the remaining bytes"))
        );
    }

    #[test]
    fn fields_end_where_the_bytes_end() {
        assert_eq!(FieldReader::new(&[0, 0, 0]).u32(), Err(MalformedMetadata("truncated data")));
        assert_eq!(FieldReader::new(&[0, 0, 0, 9, 1]).bytes(), Err(MalformedMetadata("truncated data")));
        assert_eq!(FieldReader::new(&[7]).bool(), Err(MalformedMetadata("a boolean field must be 0 or 1")));
        assert_eq!(FieldReader::new(&[0, 0, 0, 1, 0xff]).str(), Err(MalformedMetadata("invalid UTF-8")));
    }

    #[test]
    fn a_body_ends_at_its_length() {
        let mut out = FieldWriter::new();
        out.body(|out| out.str("inside"));
        out.i64(-7);
        let bytes = out.into_bytes();
        let mut fields = FieldReader::new(&bytes);
        let mut body = fields.body().unwrap();
        assert_eq!(body.str(), Ok("inside"));
        assert!(body.is_empty());
        assert_eq!(fields.i64(), Ok(-7));
        assert!(fields.is_empty());
    }
}
