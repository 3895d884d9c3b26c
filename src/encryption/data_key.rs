//! A data key, which encrypts data with AES-256-GCM.
//!
//! Output format: key id (8 bytes), the writer's salt (16), a counter (8), ciphertext, tag (16). The key is never used
//! for encryption directly. Each time it is loaded, it generates a random salt, derives a key from it with HKDF-SHA256,
//! and keeps the nonce counter of the derived key in memory. A truncation, a restored backup or a cloned disk therefore
//! cannot cause nonce reuse.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf;
use parking_lot::Mutex;

use crate::key_error::KeyError;

const TAG_BYTES: usize = 16;
/// The number of bytes that encryption adds to the plaintext.
pub const ENCRYPTION_OVERHEAD_BYTES: usize = 8 + size_of::<Salt>() + 8 + TAG_BYTES;
/// How many derived keys of earlier writers are cached. Deriving one again takes about a microsecond.
const READERS_MAX: usize = 4;

pub(crate) type KeyBytes = [u8; 32];
type Salt = [u8; 16];

/// A key that encrypts data. Cheap to clone.
#[derive(Clone)]
pub struct DataKey(Arc<LoadedKey>);

struct LoadedKey {
    id: u64,
    material: KeyBytes,
    writer: OnceLock<KeyWriter>,
    readers: Mutex<VecDeque<(Salt, Arc<LessSafeKey>)>>,
}

struct KeyWriter {
    salt: Salt,
    derived: LessSafeKey,
    counter: AtomicU64,
}

/// The id of the key that encrypted `stored`; `None` if that is too short to be encrypted.
pub fn key_id_of(stored: &[u8]) -> Option<u64> {
    stored.first_chunk().filter(|_| stored.len() >= ENCRYPTION_OVERHEAD_BYTES).map(|id| u64::from_be_bytes(*id))
}

impl DataKey {
    /// A new random key.
    pub fn generate() -> DataKey {
        DataKey::of(u64::from_be_bytes(random()).max(1), random())
    }

    /// A random number that identifies the key; never 0.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// Encrypts `plain`. Decrypting it needs the same `associated` bytes, which are not stored.
    pub fn encrypt(&self, associated: &[u8], plain: &[u8]) -> Vec<u8> {
        let mut stored = Vec::with_capacity(plain.len() + ENCRYPTION_OVERHEAD_BYTES);
        self.encrypt_onto(associated, [plain, &[]], &mut stored);
        stored
    }

    /// Like [`DataKey::encrypt`], but for the concatenation of two slices. Appends to `stored`, in one pass over the
    /// bytes.
    pub fn encrypt_onto(&self, associated: &[u8], [first, second]: [&[u8]; 2], stored: &mut Vec<u8>) {
        let writer = self.0.writer.get_or_init(|| {
            let salt = random();
            KeyWriter { salt, derived: self.derive(&salt), counter: AtomicU64::new(0) }
        });
        let counter = writer.counter.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        stored.extend_from_slice(&self.0.id.to_be_bytes());
        stored.extend_from_slice(&writer.salt);
        stored.extend_from_slice(&counter);
        let sealed =
            writer.derived.seal_out_of_place_append(nonce(counter), Aad::from(associated), first, second, stored);
        sealed.expect("AES-GCM takes up to 64 GiB");
    }

    /// Decrypts the output of [`DataKey::encrypt`]. Fails if the data or the `associated` bytes have changed.
    pub fn decrypt(&self, associated: &[u8], stored: &[u8]) -> Result<Vec<u8>, KeyError> {
        let mut plain = vec![0; stored.len().saturating_sub(ENCRYPTION_OVERHEAD_BYTES)];
        self.decrypt_into(associated, stored, &mut plain)?;
        Ok(plain)
    }

    /// Like [`DataKey::decrypt`], but writes into `plain`, which must be [`ENCRYPTION_OVERHEAD_BYTES`] shorter than
    /// `stored`.
    pub fn decrypt_into(&self, associated: &[u8], stored: &[u8], plain: &mut [u8]) -> Result<(), KeyError> {
        let (id, rest) = stored.split_first_chunk().ok_or(KeyError::Changed)?;
        let (salt, rest) = rest.split_first_chunk().ok_or(KeyError::Changed)?;
        let (counter, rest) = rest.split_first_chunk().ok_or(KeyError::Changed)?;
        let (ciphertext, tag) = rest.split_last_chunk::<TAG_BYTES>().ok_or(KeyError::Changed)?;
        if *id != self.0.id.to_be_bytes() {
            return Err(KeyError::Unknown(u64::from_be_bytes(*id)));
        }
        let mut open = |key: &LessSafeKey| {
            key.open_separate_gather(nonce(*counter), Aad::from(associated), ciphertext, tag, plain)
        };
        match self.0.writer.get().filter(|writer| writer.salt == *salt) {
            Some(writer) => open(&writer.derived),
            None => open(&self.reader(salt)),
        }
        .map_err(|_| KeyError::Changed)
    }

    pub(crate) fn of(id: u64, material: KeyBytes) -> DataKey {
        DataKey(Arc::new(LoadedKey { id, material, writer: OnceLock::new(), readers: Mutex::default() }))
    }

    pub(crate) fn material(&self) -> &KeyBytes {
        &self.0.material
    }

    fn reader(&self, salt: &Salt) -> Arc<LessSafeKey> {
        let mut readers = self.0.readers.lock();
        if let Some((_, derived)) = readers.iter().find(|(held, _)| held == salt) {
            return derived.clone();
        }
        let derived = Arc::new(self.derive(salt));
        readers.truncate(READERS_MAX - 1);
        readers.push_front((*salt, derived.clone()));
        derived
    }

    fn derive(&self, salt: &Salt) -> LessSafeKey {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(&self.0.material);
        let expanded = extracted.expand(&[b"ottla writing key"], &AES_256_GCM).expect("HKDF gives 32 bytes");
        LessSafeKey::new(UnboundKey::from(expanded))
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DataKey({:016x})", self.0.id)
    }
}

fn nonce(counter: [u8; 8]) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&counter);
    Nonce::assume_unique_for_key(nonce)
}

/// Random bytes from the operating system. They never come from `Env`, whose random numbers repeat in a simulation.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
