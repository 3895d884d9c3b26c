//! The Kerberos messages of clients and of the KDC, including their encrypted parts.
//!
//! Input: up to three parts, each after a length of two bytes. They are tried as they are, and as the plaintexts of a
//! ticket, an authenticator and a KDC response.

#![no_main]

mod kerberos;

use std::sync::{Arc, LazyLock};

use kerbcore::keys::KerberosKey;
use libfuzzer_sys::fuzz_target;
use ottla_security::kerberos::{AsResponse, KerberosExchange, KerberosStep, TicketSource};
use ottla_security::listeners::{OutgoingLogin, SecuritySettings, kerberos_acceptor, outgoing_login};

const NOW_MS: i64 = 1_700_000_000_000;

static SECURITY: LazyLock<SecuritySettings> =
    LazyLock::new(|| kerberos::security(&kerberos::config(), None).expect("a Kerberos listener"));
static KEY: LazyLock<KerberosKey> = LazyLock::new(|| KerberosKey::from_i32(18, kerberos::KEY.into()).expect("a key"));

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let [first, second, third] = [(); 3].map(|()| {
        let (length, after) = rest.split_first_chunk().unwrap_or((&[0; 2], &[]));
        let (part, after) = after.split_at(usize::from(u16::from_be_bytes(*length)).min(after.len()));
        rest = after;
        part
    });
    assert_eq!(log_in(first, third), None, "nobody can encrypt a ticket without the key");
    if let Some(user) = log_in(&request(first, second), third) {
        assert!(!user.is_empty() && !user.contains(['/', '@']));
    }
    read_kdc_response(first);
    let reply = [(3, der(0x1b, b"A")), (4, name()), (5, der(0x61, &[])), (6, encrypted(3, first))];
    read_kdc_response(&message(11, &reply));
});

/// The user, if the login succeeds.
fn log_in(first_token: &[u8], last_token: &[u8]) -> Option<String> {
    let acceptor = kerberos_acceptor(&SECURITY, "SASL_PLAINTEXT").expect("an acceptor");
    let mut exchange = KerberosExchange::new(acceptor, Arc::default(), 1);
    let mut step = exchange.receive(first_token, NOW_MS);
    // An AP-REP is a context token, and the client responds to it with an empty one.
    if matches!(&step, KerberosStep::Continue(token) if token[0] == 0x60) {
        step = exchange.receive(&[], NOW_MS);
    }
    if matches!(step, KerberosStep::Continue(_)) {
        step = exchange.receive(last_token, NOW_MS);
    }
    if let KerberosStep::Done(user) = step { Some(user) } else { None }
}

fn read_kdc_response(response: &[u8]) {
    let Some(OutgoingLogin::Kerberos(client)) = outgoing_login(&SECURITY.to_brokers) else { panic!("no client") };
    let TicketSource::Keytab(keytab) = &client.source else { panic!("no keytab") };
    if let Ok(AsResponse::Ticket(ticket)) = client.as_request(keytab, None, NOW_MS).as_response(keytab, response) {
        assert!(ticket.client.realm.eq_ignore_ascii_case("A"));
    }
}

/// The first token of a login, in which both parts are encrypted with the service's key.
fn request(ticket: &[u8], authenticator: &[u8]) -> Vec<u8> {
    let ticket = message(1, &[(0, der(2, &[5])), (1, der(0x1b, b"A")), (2, name()), (3, encrypted(2, ticket))]);
    let request = message(14, &[(0, der(2, &[5])), (1, der(2, &[14])), (3, ticket), (4, encrypted(11, authenticator))]);
    der(0x60, &[&b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01\0"[..], &request].concat())
}

fn name() -> Vec<u8> {
    fields(&[(1, der(0x30, &der(0x1b, b"kafka")))])
}

fn encrypted(usage: u32, plain: &[u8]) -> Vec<u8> {
    fields(&[(0, der(2, &[18])), (2, der(4, &KEY.encrypt(usage, plain)))])
}

fn message(number: u8, numbered: &[(u8, Vec<u8>)]) -> Vec<u8> {
    der(0x60 | number, &fields(numbered))
}

fn fields(numbered: &[(u8, Vec<u8>)]) -> Vec<u8> {
    der(0x30, &Vec::from_iter(numbered.iter().flat_map(|(number, value)| der(0xa0 | number, value))))
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, 0x84][..], &(content.len() as u32).to_be_bytes(), content].concat()
}
