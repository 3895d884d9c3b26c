//! Reads the ticket-granting ticket from a `FILE:` credential cache, which `kinit` writes (format version 4). Pure.

use bytes::Buf;

use super::ciphers::CipherKey;
use super::error::KerberosError;
use super::initiator::KerberosTicket;
use super::names::KerberosName;

struct CacheEntry<'a> {
    client: KerberosName,
    service: KerberosName,
    key: (i64, &'a [u8]),
    end_ms: i64,
    ticket: &'a [u8],
}

/// The longest-lasting ticket-granting ticket of the cache's default principal. It may have expired.
pub fn cached_ticket(bytes: &[u8]) -> Result<KerberosTicket, KerberosError> {
    let (client, entries) = entries(bytes).ok_or("not a credential cache (format version 4)")?;
    let service = KerberosName::ticket_granting(&client.realm);
    let granting = entries.into_iter().filter(|entry| entry.client == client && entry.service == service);
    let entry = granting.max_by_key(|entry| entry.end_ms).ok_or("no ticket-granting ticket was found; run kinit")?;
    let key = CipherKey::new(entry.key.0, entry.key.1)?;
    Ok(KerberosTicket {
        client,
        key,
        encoded: entry.ticket.to_vec(),
        renew_ms: entry.end_ms.into(),
        end_ms: entry.end_ms,
    })
}

fn entries(bytes: &[u8]) -> Option<(KerberosName, Vec<CacheEntry<'_>>)> {
    let mut rest = bytes.strip_prefix(&[5, 4])?;
    let header_bytes = rest.try_get_u16().ok()?;
    rest.split_off(..usize::from(header_bytes))?;
    let client = principal(&mut rest)?;
    // Another program may be appending to the file, so an incomplete last entry is ignored.
    Some((client, std::iter::from_fn(|| entry(&mut rest)).collect()))
}

fn entry<'a>(rest: &mut &'a [u8]) -> Option<CacheEntry<'a>> {
    let client = principal(rest)?;
    let service = principal(rest)?;
    let key = (rest.try_get_i16().ok()?.into(), counted(rest)?);
    // Skip the authentication time and the start time.
    rest.split_off(..8)?;
    let end_ms = i64::from(rest.try_get_u32().ok()?) * 1000;
    // Skip the renewal deadline and the flags.
    rest.split_off(..9)?;
    // The addresses, and then the authorization data.
    for _ in 0..2 {
        for _ in 0..rest.try_get_u32().ok()? {
            rest.split_off(..2)?;
            counted(rest)?;
        }
    }
    let ticket = counted(rest)?;
    let _second_ticket = counted(rest)?;
    Some(CacheEntry { client, service, key, end_ms, ticket })
}

fn principal(rest: &mut &[u8]) -> Option<KerberosName> {
    let _name_type = rest.try_get_u32().ok()?;
    let part_count = rest.try_get_u32().ok()?;
    let mut text = || counted(rest).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let realm = text()?;
    Some(KerberosName { parts: (0..part_count).map(|_| text()).collect::<Option<_>>()?, realm })
}

fn counted<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = rest.try_get_u32().ok()?;
    rest.split_off(..length as usize)
}
