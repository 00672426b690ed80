//! Queries and replies are written as short texts: `web A` is answered by `NOERROR 10.0.1.2`.

mod edge;
mod random;

use super::answer::{Answer, Transport, answer};
use super::message::{A, AAAA, ANY, PTR, SRV, encode};
use super::upstreams::{Upstreams, parse};
use super::{Listener, Names, Zone};
use std::net::IpAddr;
use std::sync::Arc;

const ZONE: &str = "
    web 10.0.1.2 fd00::2
    web.front 10.0.1.2 fd00::2
    tasks.web 10.0.1.5 10.0.1.6 10.0.1.7
    none
    10.0.1.5 = web.1.x7.front
    fd00::5 = web.1.x7.front
    10.0.1.9 = not..a.name
    _http._tcp.web : 80 1.web.front 8080 2.web.front
";

/// Lines of a name and its addresses, of an address and its name, or of a service's ports and tasks.
fn zone(text: &str) -> Zone {
    let mut names = Names::default();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if let Some((address, name)) = line.split_once(" = ") {
            let address = address.parse().unwrap();
            names.reverse.insert(address, name.to_owned());
        } else if let Some((name, listeners)) = line.split_once(" : ") {
            let words: Vec<&str> = listeners.split(' ').collect();
            let listeners = words.chunks(2).map(|listener| Listener {
                port: listener[0].parse().unwrap(),
                host: listener[1].to_owned(),
            });
            let listeners = listeners.collect();
            names.listeners.insert(name.to_owned(), listeners);
        } else {
            let mut words = line.split(' ');
            let name = words.next().unwrap().to_owned();
            let addresses = words.map(|word| word.parse().unwrap()).collect();
            names.addresses.insert(name, addresses);
        }
    }
    Zone(vec![Arc::new(names)])
}

/// A query for `name KIND`. A trailing number is the largest datagram that the client accepts.
fn question(text: &str) -> Vec<u8> {
    let mut words = text.split(' ');
    let name = encode(words.next().unwrap()).unwrap();
    let kind = match words.next().unwrap() {
        "A" => A,
        "AAAA" => AAAA,
        "PTR" => PTR,
        "ANY" => ANY,
        "MX" => 15,
        "TXT" => 16,
        "SRV" => SRV,
        "HTTPS" => 65,
        kind => panic!("unknown record type {kind}"),
    };
    let datagram: Option<u16> = words.next().map(|word| word.parse().unwrap());
    let mut message = vec![
        0xab,
        0xcd,
        1,
        0,
        0,
        1,
        0,
        0,
        0,
        0,
        0,
        u8::from(datagram.is_some()),
    ];
    message.extend(name);
    message.extend(kind.to_be_bytes());
    message.extend([0, 1]);
    if let Some(datagram) = datagram {
        message.extend([0, 0, 41]);
        message.extend(datagram.to_be_bytes());
        message.extend([0; 6]);
    }
    message
}

/// Formats a reply to [`question`]: its code, `TC` if it is truncated, and its records in order.
fn text(reply: &[u8]) -> String {
    assert_eq!(reply[..2], [0xab, 0xcd], "the query ID");
    assert_eq!(reply[2] & 0x80, 0x80, "a reply");
    let codes = [
        "NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED",
    ];
    let mut words = vec![codes[usize::from(reply[3] & 15)].to_owned()];
    if reply[2] & 2 != 0 {
        words.push("TC".to_owned());
    }
    let mut left = &reply[12..];
    if reply[5] == 1 {
        let (_, after) = name(left);
        left = &after[4..];
    }
    let mut records = Vec::new();
    for _ in 0..u16::from_be_bytes([reply[6], reply[7]]) {
        assert_eq!(left[..2], [0xc0, 12], "the question's name");
        let length = usize::from(u16::from_be_bytes([left[10], left[11]]));
        let (data, after) = left[12..].split_at(length);
        records.push(match left[3] {
            1 => IpAddr::from(<[u8; 4]>::try_from(data).unwrap()).to_string(),
            28 => IpAddr::from(<[u8; 16]>::try_from(data).unwrap()).to_string(),
            33 => {
                let port = u16::from_be_bytes([data[4], data[5]]);
                format!("{}:{port}", name(&data[6..]).0)
            }
            _ => name(data).0,
        });
        left = after;
    }
    assert_eq!(
        left.len(),
        usize::from(reply[11]) * 11,
        "only the OPT record remains"
    );
    records.sort();
    words.extend(records);
    words.join(" ")
}

fn name(mut wire: &[u8]) -> (String, &[u8]) {
    let mut labels = Vec::new();
    loop {
        let (label, after) = wire[1..].split_at(usize::from(wire[0]));
        wire = after;
        if label.is_empty() {
            return (labels.join("."), wire);
        }
        labels.push(String::from_utf8(label.to_vec()).unwrap());
    }
}

fn response(message: &[u8], zone: &Zone, transport: Transport) -> String {
    match answer(message, zone, transport, 7) {
        Answer::Reply(reply) => text(&reply),
        Answer::Upstream(_) => "upstream".to_owned(),
        Answer::Nothing => "nothing".to_owned(),
    }
}

fn check(query: &str, expected: &str) {
    let response = response(&question(query), &zone(ZONE), Transport::Udp);
    assert_eq!(response, expected, "{query}");
}

#[test]
fn names_on_the_networks_are_answered() {
    check("web A", "NOERROR 10.0.1.2");
    check("web AAAA", "NOERROR fd00::2");
    check("web ANY", "NOERROR 10.0.1.2 fd00::2");
    check("WEB.Front A", "NOERROR 10.0.1.2");
    check("tasks.web A", "NOERROR 10.0.1.5 10.0.1.6 10.0.1.7");
    check("tasks.web A 1232", "NOERROR 10.0.1.5 10.0.1.6 10.0.1.7");
}

#[test]
fn queries_for_a_known_name_are_never_forwarded() {
    check("tasks.web AAAA", "NOERROR");
    check("none A", "NOERROR");
    for kind in ["MX", "TXT", "SRV", "HTTPS"] {
        check(&format!("web {kind}"), "NOERROR");
    }
    check("web PTR", "NOERROR");
}

#[test]
fn names_resolve_by_network_suffix_or_on_the_first_network() {
    let of = |network: &str, text: &str| {
        let mut names = Names::clone(&zone(text).0[0]);
        names.network = network.to_owned();
        Arc::new(names)
    };
    let zone = Zone(vec![
        of("front", "web 10.0.1.2"),
        of("back", "web 10.0.2.2"),
    ]);
    for (query, expected) in [
        ("web A", "NOERROR 10.0.1.2"),
        ("web.front A", "NOERROR 10.0.1.2"),
        ("WEB.Back A", "NOERROR 10.0.2.2"),
        ("webfront A", "upstream"),
        ("web.front.back A", "upstream"),
    ] {
        let response = response(&question(query), &zone, Transport::Udp);
        assert_eq!(response, expected, "{query}");
    }
}

#[test]
fn services_have_srv_records() {
    check(
        "_http._tcp.web SRV",
        "NOERROR 1.web.front:80 2.web.front:8080",
    );
    check("_http._tcp.web A", "NOERROR");
    check("_https._tcp.web SRV", "upstream");
}

#[test]
fn other_names_go_upstream() {
    check("example.org A", "upstream");
    check("db A", "upstream");
    check("web.back A", "upstream");
    check("example.org HTTPS", "upstream");
}

#[test]
fn reverse_lookups_are_answered() {
    let v6 = "5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa";
    check("5.1.0.10.in-addr.arpa PTR", "NOERROR web.1.x7.front");
    check("5.1.0.10.IN-ADDR.ARPA PTR", "NOERROR web.1.x7.front");
    check(&format!("{v6} PTR"), "NOERROR web.1.x7.front");
    check("5.1.0.10.in-addr.arpa A", "NOERROR");
    check("9.1.0.10.in-addr.arpa PTR", "NOERROR");
    check("8.8.8.8.in-addr.arpa PTR", "upstream");
    check("1.0.10.in-addr.arpa PTR", "upstream");
    check("d.f.ip6.arpa PTR", "upstream");
    check(&format!("{} PTR", v6.replace('d', "x")), "upstream");
}

#[test]
fn invalid_queries_are_dropped_or_rejected() {
    let good = question("web A");
    let check = |at: usize, byte: u8, expected: &str| {
        let mut message = good.clone();
        message[at] = byte;
        let response = response(&message, &zone(ZONE), Transport::Udp);
        assert_eq!(response, expected, "{byte} at {at}");
    };
    check(2, 0x81, "nothing");
    check(2, 0x29, "NOTIMP");
    check(5, 0, "FORMERR");
    check(5, 2, "FORMERR");
    check(11, 1, "FORMERR");
    check(12, 0xc0, "FORMERR");
    check(12, 64, "FORMERR");
    // `w.b` as a single label matches no name.
    check(14, b'.', "upstream");
    // The name has no records in another class.
    check(good.len() - 1, 3, "NOERROR");
}

#[test]
fn long_answers_are_truncated() {
    let check = |known: usize, query: &str, transport, expected: usize| {
        let addresses = (0..known).map(|it| format!(" 10.0.{}.{}", it / 250, it % 250));
        let zone = zone(&format!("many{}", addresses.collect::<String>()));
        let response = response(&question(query), &zone, transport);
        assert_eq!(response.matches("10.0.").count(), expected, "{query}");
        assert_eq!(response.contains(" TC "), expected < known, "{query}");
    };
    // 22 bytes of header and question, 16 for each record, 11 for options.
    check(30, "many A", Transport::Udp, 30);
    check(1000, "many A", Transport::Udp, 30);
    check(1000, "many A 100", Transport::Udp, 29);
    check(1000, "many A 1232", Transport::Udp, 74);
    check(1000, "many A", Transport::Tcp, 1000);
    check(5000, "many A 65535", Transport::Udp, 4092);
    check(5000, "many A", Transport::Tcp, 4094);
}

#[test]
fn addresses_are_shuffled_evenly() {
    let (zone, question) = (zone(ZONE), question("tasks.web A"));
    let mut first = [0; 3];
    for seed in 0..3000_u64 {
        // Like the resolver, use hashes instead of consecutive numbers.
        let seed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let Answer::Reply(reply) = answer(&question, &zone, Transport::Udp, seed) else {
            panic!("no reply")
        };
        let last_byte = question.len() + 15;
        first[usize::from(reply[last_byte]) - 5] += 1;
    }
    assert!(
        first.iter().all(|count| (900..1100).contains(count)),
        "{first:?}"
    );
}

#[test]
fn nameservers_are_parsed_from_resolv_conf() {
    let check = |text: &str, expected: &[&str]| {
        let servers: Vec<_> = parse(text).iter().map(ToString::to_string).collect();
        assert_eq!(servers, expected, "{text}");
    };
    check("", &[]);
    check(
        "search nameserver\n#nameserver 1.1.1.1\nnameserver\nnameserver x",
        &[],
    );
    check(
        "nameserver 127.0.0.53 # stub\noptions edns0\n nameserver\t::1\n",
        &["127.0.0.53:53", "[::1]:53"],
    );
    check("nameserver fe80::1%lo", &["[fe80::1%1]:53"]);
    let four = "nameserver 10.0.0.1\n".repeat(4);
    check(&four, &["10.0.0.1:53"; 3]);
    assert!(parse("nameserver fe80::1%nosuchlink").is_empty());
}

#[test]
fn a_changed_file_is_read_again() {
    let path = std::env::temp_dir().join(format!("starling-resolv-{}", std::process::id()));
    let upstreams = Upstreams::of_file(path.clone());
    let check = |expected: &[&str]| {
        let servers = upstreams.servers();
        let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
        assert_eq!(servers, expected);
    };
    check(&[]);
    std::fs::write(&path, "nameserver 10.0.0.1").unwrap();
    check(&["10.0.0.1:53"]);
    std::fs::write(&path, "nameserver 10.0.0.1\nnameserver 10.0.0.2").unwrap();
    check(&["10.0.0.1:53", "10.0.0.2:53"]);
    std::fs::remove_file(&path).unwrap();
    check(&[]);
}
