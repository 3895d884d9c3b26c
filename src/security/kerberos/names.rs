//! The name of a Kerberos principal. Pure.

use std::fmt;

use super::asn1::{self, Asn1};

/// A name such as `kafka/broker1.example.com@EXAMPLE.COM`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KerberosName {
    pub parts: Vec<String>,
    pub realm: String,
}

impl KerberosName {
    /// A name without a realm is in `default_realm`.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<KerberosName, String> {
        let no_realm = || format!("principal {text} has no realm, and krb5.conf has no default_realm");
        let (name, realm) = text.split_once('@').or(default_realm.map(|realm| (text, realm))).ok_or_else(no_realm)?;
        if text.contains('\\') || realm.is_empty() || realm.contains('@') || name.split('/').any(str::is_empty) {
            return Err(format!("invalid principal {text}: expected NAME@REALM or SERVICE/HOST@REALM"));
        }
        Ok(KerberosName { parts: name.split('/').map(str::to_owned).collect(), realm: realm.to_owned() })
    }

    /// The ticket-granting service of a realm.
    pub(super) fn ticket_granting(realm: &str) -> KerberosName {
        KerberosName { parts: vec!["krbtgt".into(), realm.into()], realm: realm.into() }
    }

    /// Java and Active Directory ignore case when they compare principals.
    pub(super) fn eq_ignore_case(&self, other: &KerberosName) -> bool {
        self.realm.eq_ignore_ascii_case(&other.realm)
            && self.parts.len() == other.parts.len()
            && self.parts.iter().zip(&other.parts).all(|(one, other)| one.eq_ignore_ascii_case(other))
    }

    pub(super) fn decode(realm: Asn1<'_>, name: Asn1<'_>) -> Option<KerberosName> {
        let parts = name.fields()?.get(1)?.items()?.into_iter().map(|part| part.string().map(str::to_owned));
        Some(KerberosName { parts: parts.collect::<Option<_>>()?, realm: realm.string()?.to_owned() })
    }

    /// The `PrincipalName`, which does not include the realm.
    pub(super) fn encode(&self, name_type: u8) -> Vec<u8> {
        asn1::fields(&[(0, asn1::integer(name_type)), (1, asn1::items(self.parts.iter().map(|it| asn1::string(it))))])
    }
}

/// Names come from the network, so control characters are escaped, and the length is limited.
impl fmt::Display for KerberosName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}@{}", self.parts.join("/"), self.realm);
        write!(f, "{:.256}", ottla_base::phrases::printable(&text).to_string())
    }
}
