//! Keytabs, credential caches, `krb5.conf` and `sasl.kerberos.principal.to.local.rules`.
//!
//! Input: bytes that are read as each of them. As rules, they are one rule a line, and the first line is a principal.

#![no_main]

mod kerberos;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_config::Config;
use ottla_security::kerberos::{KerberosName, Keytab, ShortNameRules, cached_ticket};

static CONFIG: LazyLock<Config> = LazyLock::new(kerberos::config);

fuzz_target!(|data: &[u8]| {
    let principal = KerberosName::parse("kafka@A", None).expect("a principal");
    if let Ok(keytab) = Keytab::read("k", principal, &|_| Ok(data.to_vec())) {
        let encoded = keytab.encode();
        assert!(keytab.reload(&|_| Ok(encoded.clone())).is_ok(), "an encoded keytab can be read");
    }
    drop(cached_ticket(data));
    drop(kerberos::security(&CONFIG, Some(data)));
    map_principal(&String::from_utf8_lossy(data));
});

fn map_principal(text: &str) -> Option<()> {
    let (principal, rules) = text.split_once('\n')?;
    let rules = ShortNameRules::parse(&Vec::from_iter(rules.lines().map(str::to_owned)), Some("A")).ok()?;
    let user = rules.short_name(&KerberosName::parse(principal, Some("A")).ok()?).ok()?;
    assert!(!user.is_empty() && !user.contains(['/', '@']));
    Some(())
}
