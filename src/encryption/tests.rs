//! Tests for root key input formats, the documented byte formats, and the cases that a key ring rejects.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::*;
use ottla_base::ids::KafkaUuid;
use ottla_base::meta_store::{MemoryStore, MetaStore};

/// The bytes 0 to 31, and their fingerprint.
const BASE64: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const HEX: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const FINGERPRINT: &str = "b13ac6834cf68195";
const TOPIC: KafkaUuid = KafkaUuid(7);

/// Written by Python's `cryptography` from docs/internals/formats.md.
const GOLDEN_RING: &str = "\
    6f74746c616b7231000000000000000000000000000000090000000000000003b13ac6834cf6819572727272727272727272727272727272\
    0000000000000000059cae53922ead0b75bfd67a5666fe3f40b87ba4bf075a4df1fb4320477eb8d18d279d189e683fc52690ccd11e3d8851\
    dc336dcbdd93ea8a4670add596c0602fe8a30738ae46c1f60c5c26ddfca0b274638f581e8f9bc56fc3e39a9b3ed0389cdaba6bf5622483b0\
    b98f2d54f8ba09a76c3a9313a70c6fd60b8ea0ffc9f77c43615b41714ba15da237df";
const GOLDEN_WRAPPED: &str = "\
    b13ac6834cf681957777777777777777777777777777777700000000000000011c254b4657631f7381d6d076711cc33f415ecb52fc79188f\
    2e85dd69e88cceda5c6d78a336e5643344f9b71dbf06ccae404d911eeffa3e32";
const GOLDEN_DATA: &str = "\
    1122334455667788737373737373737373737373737373730000000000000102becae0811ff3a2180223c0b3d4bfaf189d8661489ce6";

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn root() -> RootKeys {
    RootKeys::from_lines(HEX).unwrap()
}

fn file_place(path: &Path) -> KeyRingLocation {
    KeyRingLocation::File { path: path.to_owned(), directories: Vec::new() }
}

/// A data directory, and the settings of a node whose root key is in a file beside it.
fn node(folder: &Path) -> (Vec<PathBuf>, KeySettings) {
    let directory = folder.join("data");
    let key = folder.join("root.key");
    fs::create_dir(&directory).unwrap();
    fs::write(&key, BASE64).unwrap();
    (vec![directory], KeySettings::new(Some(&format!("file:{}", key.display())), ""))
}

#[test]
fn stored_bytes_open_for_ever() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ring");
    fs::write(&path, unhex(GOLDEN_RING)).unwrap();
    let ring = KeyRing::open(&root(), file_place(&path)).unwrap().unwrap();
    assert_eq!(ring.note(), KeyRingMarker { ring: KafkaUuid(9), serial: 3, root: FINGERPRINT.into() });
    assert_eq!(ring.key(1).unwrap_err(), KeyError::Retired(1));
    for key in [ring.writing_key(TOPIC, 5).unwrap(), root().unwrap(&unhex(GOLDEN_WRAPPED), b"context").unwrap()] {
        assert_eq!(key.decrypt(b"place", &unhex(GOLDEN_DATA)).unwrap(), b"secret");
    }
}

#[test]
fn a_root_key_is_read_however_it_was_saved() {
    let wide: Vec<u8> = format!("\u{feff}{BASE64}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        format!("{BASE64}\n"),
        format!("\u{feff}{HEX}\r\n\r\n"),
        format!("# saved on an old Mac\r{HEX}\r"),
        format!("# made on Monday\n\n  {}\t # current\n{}\n", HEX.to_uppercase(), "ab".repeat(32)),
        format!("\"{BASE64}\",{}", "ab".repeat(32)),
        BASE64.trim_end_matches('=').to_owned(),
    ];
    let folder = tempfile::tempdir().unwrap();
    for bytes in texts.map(String::into_bytes).into_iter().chain([wide]) {
        fs::write(folder.path().join("key"), bytes).unwrap();
        for source in ["file:", "file://", "command:cat "] {
            let loaded = RootKeys::load(&format!("{source}{}/key", folder.path().display()));
            assert_eq!(loaded.unwrap().fingerprint(), FINGERPRINT);
        }
    }
}

#[test]
fn what_is_no_root_key_is_refused_and_never_shown() {
    let folder = tempfile::tempdir().unwrap();
    let file = |bytes: &[u8]| {
        fs::write(folder.path().join("key"), bytes).unwrap();
        RootKeys::load(&format!("file:{}/key", folder.path().display())).unwrap_err().to_string()
    };
    let source = |source: &str| RootKeys::load(source).unwrap_err().to_string();
    for (refusal, says) in [
        (file(b"# none\n"), "contains no key"),
        (file(&HEX.as_bytes()[..32]), "invalid key on line 1"),
        (file(format!("{HEX}\n{HEX}00").as_bytes()), "invalid key on line 2"),
        (file(format!("key={BASE64}").as_bytes()), "openssl rand -base64 32"),
        (file(&[0xf0; 32]), "invalid key"),
        (source("file:/dev/zero"), "too large"),
        (source("file:/no/such/file"), "cannot read the file /no/such/file"),
        (
            source("env:OTTLA_NO_SUCH_VARIABLE"),
            "the environment variable OTTLA_NO_SUCH_VARIABLE: the variable is not set",
        ),
        (source(&format!("command:echo {BASE64}; exit 3")), "the command failed (exit status: 3)"),
        (source(BASE64), "not the key itself"),
        (source(&format!("env:{BASE64}")), "not the key itself"),
        (source(&format!("file:{HEX}")), "not the key itself"),
    ] {
        assert!(refusal.starts_with("ottla.encryption.root.key: ") && refusal.contains(says), "{refusal}");
        assert!(!refusal.contains(&BASE64[..12]) && !refusal.contains(&HEX[..12]), "{refusal}");
    }
    let hung = root_source::run("sleep 60", Duration::from_millis(10)).unwrap_err();
    assert!(hung.to_string().contains("timed out"), "{hung}");
}

#[test]
fn no_changed_byte_decrypts() {
    let key = DataKey::generate();
    let stored = key.encrypt(b"place", b"secret");
    assert_eq!(key.decrypt(b"place", &stored).unwrap(), b"secret");
    assert_eq!(key.decrypt(b"other", &stored), Err(KeyError::Changed));
    for at in 0..stored.len() {
        let mut changed = stored.clone();
        changed[at] ^= 1;
        assert!(key.decrypt(b"place", &changed).is_err() && key.decrypt(b"place", &stored[..at]).is_err(), "{at}");
    }
}

#[test]
fn no_nonce_comes_back_when_a_key_is_loaded_again() {
    let wrapped = root().wrap(&DataKey::generate(), b"");
    let loads: Vec<DataKey> = (0..8).map(|_| root().unwrap(&wrapped, b"").unwrap()).collect();
    let stored: Vec<Vec<u8>> = loads.iter().chain(&loads).map(|key| key.clone().encrypt(b"", b"same")).collect();
    assert_eq!(stored.iter().map(|bytes| &bytes[8..32]).collect::<BTreeSet<_>>().len(), 16);
    assert!(stored.iter().all(|bytes| loads[0].decrypt(b"", bytes).unwrap() == b"same"));
}

#[test]
fn a_retired_key_is_gone_and_its_id_stays() {
    let place = KeyRingLocation::Memory(MemoryRing::default());
    let ring = KeyRing::open_or_create(&root(), place.clone()).unwrap();
    ring.prepare(&[(TOPIC, 0), (TOPIC, 4), (KafkaUuid(8), 0)]).unwrap();
    let old = ring.writing_key(TOPIC, 0).unwrap().id();
    assert_eq!(ring.retire(TOPIC, 4), Ok(vec![old]));
    let ring = KeyRing::open(&root(), place).unwrap().unwrap();
    let serial = ring.note().serial;
    assert_eq!((ring.retire(TOPIC, 4), ring.prepare(&[(TOPIC, 4)])), (Ok(vec![old]), Ok(())));
    assert_eq!(ring.note().serial, serial, "nothing was written");
    assert_eq!((ring.key(old).unwrap_err(), ring.generation_of(old)), (KeyError::Retired(old), Some(0)));
    assert!(ring.writing_key(TOPIC, 0).is_none() && ring.writing_key(KafkaUuid(8), 0).is_some());
    // An old backup asks for the old generation again.
    ring.prepare(&[(TOPIC, 0)]).unwrap();
    assert_ne!(ring.writing_key(TOPIC, 0).unwrap().id(), old);
}

#[test]
fn a_key_that_is_not_on_disk_is_not_used() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ring");
    let ring = KeyRing::open_or_create(&root(), file_place(&path)).unwrap();
    fs::create_dir(folder.path().join("ring.tmp")).unwrap();
    assert!(ring.prepare(&[(TOPIC, 0)]).is_err() && ring.writing_key(TOPIC, 0).is_none());
    fs::remove_dir(folder.path().join("ring.tmp")).unwrap();
    let twin = KeyRing::open(&root(), file_place(&path)).unwrap().unwrap();
    ring.prepare(&[(TOPIC, 0)]).unwrap();
    let refusal = twin.prepare(&[(KafkaUuid(8), 0)]).unwrap_err().to_string();
    assert!(refusal.contains("modified by another process"), "{refusal}");
    assert_eq!(KeyRing::open(&root(), file_place(&path)).unwrap().unwrap().topics(), [TOPIC]);
}

#[test]
fn the_root_key_rotates_although_the_old_one_has_left_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let (directories, keys) = node(folder.path());
    let ring = keys.take_ring(&directories, &directories[0]).unwrap().unwrap();
    let wrapped = ring.root().wrap(&DataKey::generate(), b"");
    fs::write(folder.path().join("root.key"), "ab".repeat(32)).unwrap();
    let refusal = keys.find_ring(&directories).unwrap_err().to_string();
    assert!(refusal.contains(&format!("requires the root key with fingerprint {FINGERPRINT}")), "{refusal}");
    ring.root().reload().and_then(|()| ring.rewrap()).unwrap();
    assert!(!ring.root().is_current(&wrapped) && ring.root().unwrap(&wrapped, b"").is_ok());
    assert_eq!(keys.find_ring(&directories).unwrap().unwrap().note(), ring.note());
    assert_ne!(KeyRingMarker::read(&directories[0]).unwrap().unwrap().root, FINGERPRINT);
}

#[test]
fn a_directory_says_which_keys_it_needs() {
    let folder = tempfile::tempdir().unwrap();
    let (directories, keys) = node(folder.path());
    let home = &directories[0];
    let path = directories[0].join(KEY_RING_FILE);
    assert!(keys.find_ring(&directories).unwrap().is_none());
    assert!(KeySettings::default().take_ring(&directories, home).unwrap().is_none());
    assert_eq!(fs::read_dir(home).unwrap().count(), 0);
    let ring = keys.take_ring(&directories, home).unwrap().unwrap();
    let older = fs::read(&path).unwrap();
    ring.prepare(&[(TOPIC, 0)]).unwrap();
    let refused = |keys: &KeySettings, says: &str| {
        for refusal in [keys.take_ring(&directories, home), keys.find_ring(&directories)].map(Result::unwrap_err) {
            assert!(refusal.to_string().contains(says), "{refusal}");
        }
        assert_eq!(KeyRingMarker::read(home), Ok(Some(ring.note())));
    };
    refused(&KeySettings::default(), FINGERPRINT);
    let kept = folder.path().join("kept");
    fs::rename(&path, &kept).unwrap();
    refused(&keys, "is missing");
    fs::write(&path, unhex(GOLDEN_RING)).unwrap();
    refused(&keys, "is a different key ring");
    fs::write(&path, &older[..older.len() - 1]).unwrap();
    refused(&keys, "cannot open the key ring");
    fs::write(&path, older).unwrap();
    refused(&keys, "is an older copy");
    let with_copy = KeySettings { other_rings: vec![kept], ..keys.clone() };
    assert_eq!(with_copy.find_ring(&directories).unwrap().unwrap().note(), ring.note());
    assert!(KeySettings { accepts_older_ring: true, ..keys }.take_ring(&directories, home).is_ok());
}

#[test]
fn the_metadata_is_encrypted_once_and_purged_until_that_succeeds() {
    let ring = KeyRing::in_memory(&root());
    let inner = MemoryStore::new();
    let row = |key: &[u8], value: &[u8]| (key.to_vec(), Some(value.to_vec()));
    inner.put_many(vec![row(b"s", b"secret")], true).unwrap();
    assert!(EncryptedStore::open(inner.clone(), Some(&ring), || Err(std::io::Error::other("killed"))).is_err());
    let inner = inner.crash(0);
    let mut purges = 0;
    let mut open = || -> Arc<dyn MetaStore> {
        let purge = || {
            purges += 1;
            Ok(())
        };
        EncryptedStore::open(inner.clone(), Some(&ring), purge).unwrap()
    };
    open().put_many(vec![row(b"v", b"secret")], true).unwrap();
    let store = open();
    let plain = [b"s", b"v"].map(|key| (key.to_vec(), b"secret".to_vec()));
    assert_eq!((purges, store.scan(&[], &[0xff]).unwrap()), (1, plain.to_vec()));
    let stored = inner.scan(&[], &[0xff]).unwrap();
    assert!(stored.iter().all(|(_, value)| !value.windows(6).any(|bytes| bytes == b"secret")));
    assert_eq!(EncryptedStore::plain_rows(stored, Some(&ring)).unwrap(), plain);
    assert!(EncryptedStore::open(inner.clone(), None, || Ok(())).is_err());
    inner.put_many(vec![(b"v".to_vec(), inner.get(b"s").unwrap())], true).unwrap();
    assert!(store.get(b"v").is_err(), "a value is bound to its row");
}
