//! The identity of a client, from the authentication of its connection (`KafkaPrincipal`).
//!
//! A broker that forwards a request includes the principal, serialized as by `DefaultKafkaPrincipalBuilder`. Its groups
//! are in a tagged field, which Kafka and older releases skip. Roles are not sent, because every node has them.

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use ottla_metadata::Acls;
use ottla_security::bearer::TokenIdentity;
use ottla_security::roles::{GROUP, USER, role_of};
use ottla_wire::primitives::{Cursor, put_length, put_string_length, put_unsigned_varint};

/// The version of the serialized form (`DefaultPrincipalData`).
const VERSION: i16 = 0;

/// The tag of the field with the groups, far from the tags that Kafka assigns.
const GROUPS_TAG: u32 = 0x6f74_6d00;

const SERVICE: &str = "OttlaService";

/// A type and a name, such as `User:alice`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Principal {
    /// `User`, unless a Kafka plugin created the principal.
    pub principal_type: Arc<str>,
    pub name: Arc<str>,
    /// True if the client authenticated with a delegation token of this principal.
    pub is_by_token: bool,
    /// The groups named in an identity provider's token, sorted and deduplicated.
    groups: Arc<[String]>,
}

impl Principal {
    /// A client that has not authenticated itself (`KafkaPrincipal.ANONYMOUS`).
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// A broker service that acts on its own behalf, such as the schema registry on its topic. It has all permissions.
    /// No authentication yields this principal type, and a token that names it does not count as a service.
    pub fn of_service(name: &str) -> Principal {
        Principal::new(SERVICE, name)
    }

    pub fn is_service(&self) -> bool {
        *self.principal_type == *SERVICE && !self.is_by_token
    }

    /// The user called `name`.
    pub fn user(name: &str) -> Principal {
        Principal::new(USER, name)
    }

    /// The user that a token of an identity provider names, with its groups.
    pub fn of_token(holder: &TokenIdentity) -> Principal {
        Principal::user(&holder.user).in_groups(holder.groups.clone())
    }

    /// The same principal with these groups of an identity provider.
    pub fn in_groups(self, mut groups: Vec<String>) -> Principal {
        groups.sort_unstable();
        groups.dedup();
        Principal { groups: groups.into(), ..self }
    }

    pub fn groups(&self) -> &Arc<[String]> {
        &self.groups
    }

    /// True if `text` is this principal as ACLs write it.
    pub fn is(&self, text: &str) -> bool {
        text.split_once(':') == Some((&self.principal_type, &self.name))
    }

    /// True if the principal of an ACL is this one, one of its roles, or one of its groups. Only a user has roles: a
    /// delegation token of `Group:x` has just the ACLs that name `Group:x`.
    pub fn is_named_by(&self, text: &str, acls: &Acls) -> bool {
        let has_role = |role| *self.principal_type == *USER && acls.members().has_user(role, &self.name);
        self.is(text) || role_of(text).is_some_and(has_role) || self.is_named_through_groups(text, acls)
    }

    /// True if the principal of an ACL is one of the groups, or a role of one of them.
    pub fn is_named_through_groups(&self, text: &str, acls: &Acls) -> bool {
        !self.groups.is_empty()
            && match text.split_once(':') {
                Some((GROUP, name)) => self.groups.binary_search_by(|group| group.as_str().cmp(name)).is_ok(),
                _ => role_of(text).is_some_and(|role| acls.members().has_group(role, &self.groups)),
            }
    }

    pub fn new(principal_type: &str, name: &str) -> Principal {
        Principal {
            principal_type: principal_type.into(),
            name: name.into(),
            is_by_token: false,
            groups: Arc::default(),
        }
    }

    /// The principal of a client that authenticated with a delegation token. `owner` is the token's owner, written
    /// `Type:name`.
    pub fn by_token(owner: &str) -> Principal {
        let (principal_type, name) = owner.split_once(':').unwrap_or((USER, owner));
        Principal { is_by_token: true, ..Principal::new(principal_type, name) }
    }

    /// Serializes the principal for a request that a broker sends to the controller.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(VERSION);
        put_string(&mut out, &self.principal_type);
        put_string(&mut out, &self.name);
        out.put_u8(u8::from(self.is_by_token));
        put_unsigned_varint(&mut out, u32::from(!self.groups.is_empty()));
        if !self.groups.is_empty() {
            let mut field = BytesMut::new();
            put_length(&mut field, true, Some(self.groups.len()));
            self.groups.iter().for_each(|group| put_string(&mut field, group));
            put_unsigned_varint(&mut out, GROUPS_TAG);
            put_unsigned_varint(&mut out, u32::try_from(field.len()).unwrap_or(u32::MAX));
            out.extend_from_slice(&field);
        }
        out.freeze()
    }

    /// Deserializes a principal; `None` if `bytes` are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Principal> {
        let mut cursor = Cursor::new(bytes);
        if cursor.i16().ok()? != VERSION {
            return None;
        }
        let named = Principal::new(string(&mut cursor)?, string(&mut cursor)?);
        let mut principal = Principal { is_by_token: cursor.i8().ok()? != 0, ..named };
        for _ in 0..cursor.unsigned_varint().ok()? {
            let tag = cursor.unsigned_varint().ok()?;
            let length = cursor.unsigned_varint().ok()?;
            let mut field = Cursor::new(cursor.take(usize::try_from(length).ok()?).ok()?);
            if tag == GROUPS_TAG {
                let groups = (0..field.length(true).ok()??).map(|_| string(&mut field).map(str::to_owned));
                principal = principal.in_groups(groups.collect::<Option<_>>()?);
            }
        }
        Some(principal)
    }
}

fn put_string(out: &mut BytesMut, text: &str) {
    put_string_length(out, true, Some(text.len()));
    out.extend_from_slice(text.as_bytes());
}

fn string<'a>(cursor: &mut Cursor<'a>) -> Option<&'a str> {
    let length = cursor.string_length(true).ok()??;
    std::str::from_utf8(cursor.take(length).ok()?).ok()
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}

/// The owner to which a principal's use of a limited resource is charged. Empty without authentication, where all
/// clients count as one.
pub fn owner_of(principal: &Principal) -> String {
    if *principal.name == *"ANONYMOUS" || principal.is_service() { String::new() } else { principal.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_kafkas() {
        let alice = Principal::user("alice");
        assert_eq!(alice.encode(), &b"\0\0\x05User\x06alice\0\0"[..]);
        assert_eq!(Principal::decode(&alice.encode()), Some(alice));
        let other = Principal::by_token("Robot:żółw");
        assert!(other.is_by_token && other.encode().ends_with(b"\x01\0"));
        assert_eq!(other.to_string(), "Robot:żółw");
        assert_eq!(Principal::decode(&other.encode()), Some(other));
    }

    #[test]
    fn groups_travel_in_a_tagged_field() {
        let alice = Principal::user("alice").in_groups(["b", "a", "b"].map(String::from).into());
        let bytes = alice.encode();
        assert_eq!(bytes, &b"\0\0\x05User\x06alice\0\x01\x80\xda\xd1\xfb\x06\x05\x03\x02a\x02b"[..]);
        assert_eq!(Principal::decode(&bytes), Some(alice));
        assert!((0..bytes.len()).all(|end| Principal::decode(&bytes[..end]).is_none()));
        assert_eq!(Principal::decode(b"\0\0\x05User\x02a\0\x01\x07\x01x"), Some(Principal::user("a")));
    }

    #[test]
    fn no_client_can_be_a_service() {
        let service = Principal::of_service("registry");
        assert!(Principal::decode(&service.encode()).unwrap().is_service());
        assert!(!Principal::by_token(&service.to_string()).is_service());
        assert!(!Principal::user(&service.to_string()).is_service());
    }

    #[test]
    fn malformed_bytes_are_refused() {
        let bytes = Principal::user("ottla").encode();
        for end in 0..bytes.len() - 1 {
            assert_eq!(Principal::decode(&bytes[..end]), None, "{end} bytes");
        }
        let mut newer = bytes.to_vec();
        newer[1] = 9;
        assert_eq!(Principal::decode(&newer), None);
    }
}
