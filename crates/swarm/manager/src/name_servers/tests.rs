//! Tests against one server on the loopback address, which is both the resolver and the zone's name server.

use super::message::{CNAME, SOA, encode};
use super::*;
use std::sync::atomic::{AtomicUsize, Ordering};

const NAME: &str = "_acme-challenge.app.eu.shop.com";
const AUTHORITATIVE: [u8; 2] = [0x84, 0];
const REFERRAL: [u8; 2] = [0x80, 0];
const REFUSED: [u8; 2] = [0x80, 5];

/// The flags, the answers and the authorities.
type Response = ([u8; 2], Vec<Vec<u8>>, Vec<Vec<u8>>);

/// An empty owner stands for a pointer to the name in the question.
fn record(owner: &str, kind: u16, data: &[u8]) -> Vec<u8> {
    let owner = encode(owner).unwrap_or(vec![0xc0, 12]);
    let length = u16::try_from(data.len()).unwrap().to_be_bytes();
    [
        &owner[..],
        &kind.to_be_bytes(),
        &[0, 1, 0, 0, 0, 30],
        &length,
        data,
    ]
    .concat()
}

fn respond(query: &[u8], (flags, answers, authorities): Response) -> Vec<u8> {
    let counts = [&answers, &authorities].map(|it| u8::try_from(it.len()).unwrap());
    let header = [0, 1, 0, counts[0], 0, counts[1], 0, 0];
    let (question, records) = (
        &query[12..query.len() - 11],
        [answers, authorities].concat(),
    );
    [&query[..2], &flags, &header, question, &records.concat()].concat()
}

/// `of_txt` is told whether the question is about [`NAME`].
async fn zone(of_txt: impl Fn(bool) -> Response + Send + 'static) -> Zone {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let server = encode("ns.shop.com").unwrap();
    isolation::plain::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            let query = &buffer[..length];
            let response = match u16::from(query[length - 14]) {
                NS => (REFERRAL, vec![record("", NS, &server)], vec![]),
                A => (AUTHORITATIVE, vec![record("", A, &[127, 0, 0, 1])], vec![]),
                TXT => of_txt(query[12..].starts_with(&encode(NAME).unwrap())),
                _ => (AUTHORITATIVE, vec![], vec![]),
            };
            socket
                .send_to(&respond(query, response), from)
                .await
                .unwrap();
        }
    });
    Zone::find_through(&[address], "shop.com", address.port()).await
}

#[tokio::test]
async fn the_wait_ends_with_the_record_and_a_server_that_has_lacked_it_must_show_it() {
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    let late = zone(|_| match ASKED.fetch_add(1, Ordering::Relaxed) {
        0 | 1 => (AUTHORITATIVE, vec![record("", TXT, b"\x03old")], vec![]),
        2 => (REFUSED, vec![], vec![]),
        _ => (AUTHORITATIVE, vec![record("", TXT, b"\x03new")], vec![]),
    });
    let late = late.await;
    let error = late.shows(NAME, "new", Duration::ZERO).await.unwrap_err();
    assert!(error.ends_with("the name server ns.shop.com"), "{error}");
    late.shows(NAME, "new", test_support::DEADLINE)
        .await
        .unwrap();
    assert!(ASKED.load(Ordering::Relaxed) > 3);
    let unknown = zone(|_| (REFUSED, vec![], vec![])).await;
    unknown.shows(NAME, "new", Duration::ZERO).await.unwrap();
    assert_eq!(unknown.addresses(NAME, AAAA).await, Some(vec![]));
    assert_eq!(
        unknown.addresses(NAME, A).await,
        Some(vec![[127, 0, 0, 1].into()])
    );
}

#[tokio::test]
async fn a_delegation_or_an_alias_hides_a_record_but_the_alias_of_a_wildcard_does_not() {
    let other = || encode("other.net").unwrap();
    let alias = move |has_it: bool| {
        let answers = Vec::from_iter(has_it.then(|| record("", CNAME, &other())));
        (AUTHORITATIVE, answers, vec![])
    };
    let within =
        move |flags, apex, kind| move |_| (flags, vec![], vec![record(apex, kind, &other())]);
    for (zone, expected) in [
        (zone(alias).await, "is a CNAME"),
        (zone(move |_| alias(true)).await, "visible"),
        (
            zone(within(REFERRAL, "eu.shop.com", NS)).await,
            "zone eu.shop.com",
        ),
        (
            zone(within(AUTHORITATIVE, "eu.shop.com", SOA)).await,
            "zone eu.shop.com",
        ),
        (
            zone(within(AUTHORITATIVE, "shop.com", SOA)).await,
            "visible",
        ),
    ] {
        let found = zone.hides(NAME).await.unwrap_or("visible".into());
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn a_damaged_reply_is_none_and_never_a_panic() {
    let query = message::query([1, 2], NAME, TXT, false).unwrap();
    let answers = vec![record("", CNAME, &[0xc0, 12]), record("", TXT, b"\x01a")];
    let whole = respond(&query, (AUTHORITATIVE, answers, vec![]));
    let read = |bytes: &[u8]| message::reply(bytes, [1, 2], NAME, TXT);
    assert_eq!(read(&whole).unwrap().answers[0].1, Data::Alias(NAME.into()));
    assert!(message::reply(&whole, [1, 3], NAME, TXT).is_none());
    assert!(message::reply(&whole, [1, 2], "shop.com", TXT).is_none());
    for at in 0..whole.len() {
        assert!(read(&whole[..at]).is_none());
        for byte in 0..=u8::MAX {
            let mut changed = whole.clone();
            changed[at] = byte;
            drop(read(&changed));
        }
    }
}
