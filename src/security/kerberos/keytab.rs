//! The long-term keys of one principal, from a keytab file in MIT's format version 2.
//!
//! Invariant: a file that cannot be used does not replace the keys that were read before.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use bytes::{Buf, BufMut};
use parking_lot::Mutex;

use super::ciphers::{CipherKey, encryption_type_name};
use super::error::KerberosError;
use super::names::KerberosName;
use crate::material::ReadFile;

/// Unauthenticated clients can cause the file to be read, but not more often than this.
const EARLY_RELOAD_BACKOFF_MS: u64 = 100;

/// The keys of a principal, which change when the file is read again.
#[derive(Debug)]
pub struct Keytab {
    pub(super) principal: KerberosName,
    pub path: String,
    /// The keys with their versions, highest version first.
    keys: ArcSwap<Vec<(u32, CipherKey)>>,
    /// Held while the file is read, so that older contents never replace newer ones.
    reading: Mutex<()>,
    early_reload_ms: AtomicI64,
    /// When the KDC last rejected these keys; 0 if it has not.
    pub(super) rejected_ms: AtomicI64,
}

struct KeytabEntry<'a> {
    principal: KerberosName,
    version: u32,
    encryption_type: i64,
    key: &'a [u8],
}

impl Keytab {
    pub fn read(path: &str, principal: KerberosName, read_file: ReadFile<'_>) -> Result<Keytab, String> {
        let (keys, reading, early_reload_ms, rejected_ms) = Default::default();
        let keytab = Keytab { principal, path: path.to_owned(), keys, reading, early_reload_ms, rejected_ms };
        keytab.reload(read_file)?;
        Ok(keytab)
    }

    /// Reads the file again. Returns true if the keys have changed.
    pub fn reload(&self, read_file: ReadFile<'_>) -> Result<bool, KerberosError> {
        let _reading = self.reading.lock();
        let keys = read_file(&self.path).map_err(|why| why.to_string()).and_then(|bytes| self.keys_in(&bytes));
        let keys = Arc::new(keys.map_err(|why| format!("keytab {}: {why}", self.path))?);
        let has_changed = self.keys.swap(Arc::clone(&keys)) != keys;
        if has_changed {
            self.rejected_ms.store(0, Ordering::Relaxed);
        }
        Ok(has_changed)
    }

    /// A keytab file with only this principal's usable keys.
    pub fn encode(&self) -> Vec<u8> {
        let mut file = vec![5, 2];
        for (version, key) in self.keys.load().iter() {
            let mut entry = (self.principal.parts.len() as u16).to_be_bytes().to_vec();
            for text in std::iter::once(&self.principal.realm).chain(&self.principal.parts) {
                entry.put_u16(text.len() as u16);
                entry.put_slice(text.as_bytes());
            }
            // The name type, the timestamp, and the low byte of the version.
            entry.put_slice(&[0, 0, 0, 1, 0, 0, 0, 0, *version as u8]);
            entry.put_u16(key.encryption_type() as u16);
            entry.put_u16(key.0.key().len() as u16);
            entry.put_slice(key.0.key());
            entry.put_u32(*version);
            file.put_u32(entry.len() as u32);
            file.extend(entry);
        }
        file
    }

    /// True if the caller may reload the file ahead of schedule.
    pub(super) fn claim_early_reload(&self, now_ms: i64) -> bool {
        let claim = |last_ms: i64| (last_ms.abs_diff(now_ms) >= EARLY_RELOAD_BACKOFF_MS).then_some(now_ms);
        self.early_reload_ms.fetch_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_ok()
    }

    /// The key of this version, or else the newest. The flag is true if the version was found.
    pub(super) fn key(&self, encryption_type: i64, version: u32) -> Option<(CipherKey, bool)> {
        let keys = self.keys.load();
        let of_type = || keys.iter().filter(|(_, key)| key.encryption_type() == encryption_type);
        let (found, key) = of_type().find(|(own, _)| *own == version).or_else(|| of_type().next())?;
        Some((key.clone(), *found == version))
    }

    fn keys_in(&self, bytes: &[u8]) -> Result<Vec<(u32, CipherKey)>, String> {
        let all = entries(bytes).ok_or("not a keytab file (format version 2), or the file is truncated")?;
        let own = Vec::from_iter(all.iter().filter(|entry| entry.principal.eq_ignore_case(&self.principal)));
        let usable =
            |entry: &&KeytabEntry<'_>| Some((entry.version, CipherKey::new(entry.encryption_type, entry.key).ok()?));
        let mut keys = Vec::from_iter(own.iter().rev().filter_map(usable));
        keys.sort_by_key(|(version, _)| Reverse(*version));
        let listed = |names: BTreeSet<String>| Vec::from_iter(names.into_iter().take(5)).join(", ");
        if own.is_empty() {
            let others = listed(all.iter().map(|entry| entry.principal.to_string()).collect());
            return Err(format!("no key for principal {}; the file has keys for: [{others}]", self.principal));
        }
        if keys.is_empty() {
            let types = listed(own.iter().map(|entry| encryption_type_name(entry.encryption_type)).collect());
            return Err(format!("no AES key for principal {}; {types} is not supported", self.principal));
        }
        Ok(keys)
    }
}

fn entries(bytes: &[u8]) -> Option<Vec<KeytabEntry<'_>>> {
    let mut entries = Vec::new();
    let mut rest = bytes.strip_prefix(&[5, 2])?;
    // A length of 0 ends the file, and a negative one marks a deleted entry.
    while let Some(length) = rest.try_get_i32().ok().filter(|length| *length != 0) {
        let body = rest.split_off(..length.unsigned_abs() as usize)?;
        if length > 0 {
            entries.push(entry(body)?);
        }
    }
    Some(entries)
}

fn entry(mut rest: &[u8]) -> Option<KeytabEntry<'_>> {
    fn counted<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        let length = rest.try_get_u16().ok()?;
        rest.split_off(..usize::from(length))
    }
    let part_count = rest.try_get_u16().ok()?;
    let mut text = || counted(&mut rest).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let realm = text()?;
    let parts = (0..part_count).map(|_| text()).collect::<Option<_>>()?;
    // Skip the name type and the timestamp.
    rest.split_off(..8)?;
    let short_version = rest.try_get_u8().ok()?;
    let encryption_type = rest.try_get_i16().ok()?.into();
    let key = counted(&mut rest)?;
    let version = rest.try_get_u32().ok().filter(|version| *version != 0).unwrap_or(short_version.into());
    Some(KeytabEntry { principal: KerberosName { parts, realm }, version, encryption_type, key })
}
