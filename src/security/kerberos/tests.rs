//! Tests of authentication between the initiator and the acceptor, with tickets that the tests issue themselves.

use std::sync::Arc;

use proptest::prelude::*;

use super::ciphers::CipherKey;
use super::messages::{EncryptedData, NAME_PRINCIPAL, NAME_SERVICE, USAGE_TICKET, encode_typed_bytes};
use super::tokens::TokenSender;
use super::*;

const NOW_MS: i64 = 1_700_000_000_000;
const MINUTE_MS: i64 = 60_000;
const SERVICE_KEY: [u8; 32] = [7; 32];

fn name(text: &str) -> KerberosName {
    KerberosName::parse(text, None).unwrap()
}

/// A keytab with one key of version 3 for `kafka@A`, after a deleted entry.
fn keytab_bytes(encryption_type: u8) -> Vec<u8> {
    let entry =
        [&b"\0\x01\0\x01A\0\x05kafka\0\0\0\x01\0\0\0\0\x03\0"[..], &[encryption_type, 0, 32], &SERVICE_KEY].concat();
    [&[5, 2, 0xff, 0xff, 0xff, 0xfe, 0, 0][..], &(entry.len() as u32).to_be_bytes(), &entry].concat()
}

fn exchange(replays: &Arc<parking_lot::Mutex<ReplayCache>>) -> KerberosExchange {
    let acceptor = KerberosAcceptor {
        keytab: Keytab::read("k", name("kafka@A"), &|_| Ok(keytab_bytes(18))).unwrap(),
        session_max: None,
        position: 0,
        rules: ShortNameRules::parse(&["DEFAULT".into()], Some("A")).unwrap(),
        clock_skew_ms: 5 * MINUTE_MS,
        encryption_types: vec![18, 20],
    };
    KerberosExchange::new(Arc::new(acceptor), Arc::clone(replays), 1)
}

/// A ticket that is valid from `start` to `end` minutes after now.
fn ticket(client: &str, service_key: &[u8], flags: u32, [start, end]: [i64; 2]) -> KerberosTicket {
    let client = name(client);
    let session_key = [9; 32];
    let content = [
        (0, asn1::flags(flags)),
        (1, encode_typed_bytes((20, &session_key))),
        (2, asn1::string(&client.realm)),
        (3, client.encode(NAME_PRINCIPAL)),
        (5, asn1::time(NOW_MS + start * MINUTE_MS)),
        (7, asn1::time(NOW_MS + end * MINUTE_MS)),
    ];
    let part =
        EncryptedData::encode(&CipherKey::new(18, service_key).unwrap(), USAGE_TICKET, &asn1::message(3, &content));
    let fields = [(0, asn1::integer(5)), (1, asn1::string("A")), (2, name("kafka@A").encode(NAME_SERVICE)), (3, part)];
    let key = CipherKey::new(20, &session_key).unwrap();
    KerberosTicket { client, renew_ms: 0.into(), end_ms: 0, key, encoded: asn1::message(1, &fields) }
}

fn log_in(exchange: &mut KerberosExchange, login: &KerberosLogin) -> KerberosStep {
    match exchange.receive(&login.first_token, NOW_MS) {
        KerberosStep::Continue(offer) => exchange.receive(&login.last_token(&offer).unwrap(), NOW_MS),
        other => other,
    }
}

#[test]
fn a_login_works_once() {
    let login = KerberosLogin::new(&ticket("alice@A", &SERVICE_KEY, 0, [4, -4]), NOW_MS).unwrap();
    let replays = Arc::default();
    assert_eq!(log_in(&mut exchange(&replays), &login), KerberosStep::Done("alice".into()));
    assert!(matches!(log_in(&mut exchange(&replays), &login), KerberosStep::Replayed(_)));
}

#[test]
fn each_rejection_has_its_reason() {
    let good = || ticket("alice@A", &SERVICE_KEY, 0, [0, 60]);
    for (ticket, skew_minutes, reason) in [
        (ticket("alice@A", &SERVICE_KEY, 0, [-60, -6]), 0, "expired"),
        (ticket("alice@A", &SERVICE_KEY, 0, [6, 60]), 0, "not valid until"),
        (ticket("alice@A", &SERVICE_KEY, 1 << 24, [0, 60]), 0, "postdated"),
        (ticket("alice@A", &[8; 32], 0, [0, 60]), 0, "no key of version"),
        (ticket("alice@B", &SERVICE_KEY, 0, [0, 60]), 0, "no rule matches"),
        (KerberosTicket { client: name("admin@A"), ..good() }, 0, "another principal"),
        (KerberosTicket { key: CipherKey::new(20, &[1; 32]).unwrap(), ..good() }, 0, "session key"),
        (good(), 6, "clock skew"),
        (good(), -6, "clock skew"),
    ] {
        let login = KerberosLogin::new(&ticket, NOW_MS + skew_minutes * MINUTE_MS).unwrap();
        let step = log_in(&mut exchange(&Arc::default()), &login);
        assert!(matches!(&step, KerberosStep::Rejected(why) if why.contains(reason)), "{reason}: {step:?}");
    }
}

#[test]
fn a_token_is_not_accepted_from_its_own_sender_or_without_its_checksum() {
    let key = CipherKey::new(18, &SERVICE_KEY).unwrap();
    let mut token = TokenSender::Broker.wrap(&key, 5, b"data");
    assert_eq!(TokenSender::Client.unwrap(&key, &token), None);
    token[16..].rotate_right(12);
    token[7] = 12;
    assert_eq!(TokenSender::Broker.unwrap(&key, &token).as_deref(), Some(&b"data"[..]));
    token[5] = 0;
    assert_eq!(TokenSender::Broker.unwrap(&key, &token), None);
}

#[test]
fn an_encoded_keytab_has_the_same_keys() {
    let keytab = Keytab::read("k", name("kafka@A"), &|_| Ok(keytab_bytes(18))).unwrap();
    let encoded = keytab.encode();
    assert_eq!(keytab.reload(&|_| Ok(encoded.clone())), Ok(false));
}

#[test]
fn an_unusable_keytab_is_explained() {
    let error = |principal, bytes: Vec<u8>| Keytab::read("k", name(principal), &|_| Ok(bytes.clone())).unwrap_err();
    assert!(error("kafka@A", keytab_bytes(23)).contains("RC4"));
    assert!(error("other@A", keytab_bytes(18)).contains("has keys for: [kafka@A]"));
    assert!(error("kafka@A", keytab_bytes(18)[..30].to_vec()).contains("truncated"));
}

proptest! {
    #[test]
    fn a_changed_first_token_never_names_another_user(at: prop::sample::Index, byte: u8) {
        let mut login = KerberosLogin::new(&ticket("alice@A", &SERVICE_KEY, 0, [0, 60]), NOW_MS).unwrap();
        *at.get_mut(&mut login.first_token) = byte;
        let mut exchange = exchange(&Arc::default());
        if let KerberosStep::Continue(offer) = exchange.receive(&login.first_token, NOW_MS)
            && let Ok(last) = login.last_token(&offer)
        {
            prop_assert_eq!(exchange.receive(&last, NOW_MS), KerberosStep::Done("alice".into()));
        }
    }
}
