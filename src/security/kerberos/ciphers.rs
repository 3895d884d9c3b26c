//! The encryption types that Ottla supports, and their keys. The ciphers themselves come from the `kerbcore` crate.

/// The supported encryption types, the preferred one first.
pub const ENCRYPTION_TYPES: [(i64, &str); 4] = [
    (18, "aes256-cts-hmac-sha1-96"),
    (20, "aes256-cts-hmac-sha384-192"),
    (17, "aes128-cts-hmac-sha1-96"),
    (19, "aes128-cts-hmac-sha256-128"),
];

/// A key of a supported encryption type. It never prints its bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CipherKey(pub kerbcore::keys::KerberosKey);

impl CipherKey {
    pub fn new(encryption_type: i64, bytes: &[u8]) -> Result<CipherKey, String> {
        if !ENCRYPTION_TYPES.iter().any(|(number, _)| *number == encryption_type) {
            return Err(format!("{} is not supported; use AES", encryption_type_name(encryption_type)));
        }
        let key = kerbcore::keys::KerberosKey::from_i32(encryption_type as i32, bytes.to_vec());
        key.map(CipherKey)
            .map_err(|_| format!("a key of {} has the wrong length", encryption_type_name(encryption_type)))
    }

    pub fn encryption_type(&self) -> i64 {
        self.0.enctype().to_i32().into()
    }
}

/// Formats an encryption type for messages, such as `encryption type 23 (RC4)`.
pub fn encryption_type_name(number: i64) -> String {
    let name = match number {
        1..=3 => "DES",
        16 => "3DES",
        23 | 24 => "RC4",
        25 | 26 => "Camellia",
        _ => ENCRYPTION_TYPES.iter().find(|(known, _)| *known == number).map_or("unknown", |(_, name)| name),
    };
    format!("encryption type {number} ({name})")
}
