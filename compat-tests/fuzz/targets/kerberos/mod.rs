//! A node with a Kerberos listener, whose key the targets know.

use std::io;

use ottla_config::{Config, Sources};
use ottla_security::kerberos::DEFAULT_KRB5_CONF;
use ottla_security::listeners::SecuritySettings;

pub const KEY: [u8; 32] = [7; 32];
const KRB5_CONF: &str = "[libdefaults]\ndefault_realm = A\n[realms]\nA = {\nkdc = localhost\n}";
const JAAS: &str = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=k principal=kafka;";

/// The configuration of a node that both accepts and makes GSSAPI connections.
pub fn config() -> Config {
    let settings = [
        ("listeners", "SASL_PLAINTEXT://:9092"),
        ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "GSSAPI"),
        ("listener.name.sasl_plaintext.gssapi.sasl.jaas.config", JAAS),
    ];
    let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    Config::load(Sources { overrides, ..Sources::default() }).expect("settings").config
}

/// The node's security settings, with `krb5_conf` in place of a valid file if it is given.
pub fn security(config: &Config, krb5_conf: Option<&[u8]>) -> Result<SecuritySettings, String> {
    let entry = [&b"\0\x01\0\x01A\0\x05kafka\0\0\0\x01\0\0\0\0\x03\0\x12\0\x20"[..], &KEY].concat();
    let keytab = [&[5, 2, 0, 0, 0, entry.len() as u8][..], &entry].concat();
    SecuritySettings::of(config, &|path| match path {
        "k" => Ok(keytab.clone()),
        DEFAULT_KRB5_CONF => Ok(krb5_conf.unwrap_or(KRB5_CONF.as_bytes()).to_vec()),
        "included" => Ok(KRB5_CONF.into()),
        _ => Err(io::ErrorKind::NotFound.into()),
    })
}
