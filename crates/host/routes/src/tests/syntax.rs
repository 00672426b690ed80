use super::Random;
use crate::chunked::{self, ChunkStart};
use crate::fields::{self, Passes};
use crate::head::{Edit, HeadScan};
use crate::host;
use test_support::fuzz;

#[test]
fn a_host_loses_its_case_port_and_final_dot() {
    let parsed = host::parse("Shop.Example.:8443").unwrap();
    assert_eq!((&*parsed.host, parsed.port), ("shop.example", "8443"));
    assert_eq!(host::parse("[::1]:80").unwrap().host, "[::1]");
    for bad in [
        "", ".", ":80", "a b", "a,b", "u@a", "a/b", "a:b", "a:+1", "a:65536", "a:1:2", "*.a",
        "[a]", "é",
    ] {
        assert_eq!(host::parse(bad), None, "{bad}");
    }
}

#[test]
fn fuzz_an_accepted_host_is_safe_in_a_url() {
    fuzz(5000, |seed| {
        let text = Random(seed).text(
            &[
                "a", "B", ".", ":", "1", "[", "]", "[::1]", "@", "/", "é", " ",
            ],
            5,
        );
        let Some(parsed) = host::parse(&text) else {
            return false;
        };
        assert!(
            !text.contains(['@', '/', 'é', ' ']) && text.to_lowercase().starts_with(&*parsed.host),
            "{text}"
        );
        true
    });
}

#[test]
fn forwarded_fields_pass_only_from_proxies_and_in_their_usual_spelling() {
    for name in [
        "x_forwarded_for",
        "x-forwarded_user",
        "x.real.ip",
        "x-forwarded-user",
        "proxy",
        "transfer_encoding",
        "te",
    ] {
        assert_eq!(fields::passes(name), Passes::Never, "{name}");
    }
    for name in ["forwarded", "x-forwarded-host", "x-forwarded-ssl"] {
        assert_eq!(fields::passes(name), Passes::FromProxy, "{name}");
    }
    for name in ["x_api_key", "x-real-ips", "accept"] {
        assert_eq!(fields::passes(name), Passes::Always, "{name}");
    }
    assert_eq!(fields::cookie(b"ab=1; a=2", "a"), Some(&b"2"[..]));
    assert_eq!(
        [&b"12"[..], b"", b"+1", b"99999999999999999999"].map(fields::length),
        [Some(12), None, None, None]
    );
}

#[test]
fn some_schemes_log_in_a_connection_and_some_protocols_carry_http() {
    let login = |value: &'static str| fields::connection_login(value.as_bytes());
    assert_eq!(login(" negotiate YII= "), Some(&b"YII="[..]));
    assert_eq!(login("NTLM"), Some(&b""[..]));
    assert_eq!(["Basic ntlm", "Bearer a", ""].map(login), [None; 3]);
    for protocol in [
        "WebSocket",
        "DERP",
        "tcp",
        "SPDY/3.1",
        "tailscale-control-protocol",
    ] {
        assert!(fields::may_upgrade_to(protocol.as_bytes()), "{protocol}");
    }
    for protocol in [
        "h2c", "H2", "h2c-14", "HTTP/2.0", "TLS/1.2", "a h2c", "\"h2c\"", "/h2c",
    ] {
        assert!(!fields::may_upgrade_to(protocol.as_bytes()), "{protocol}");
    }
}

/// Feeds `text` in packets of `size`, and returns the bytes that pass before the scan waits.
fn scanned(scan: &mut HeadScan, text: &str, size: usize) -> String {
    let (mut rest, mut passed) = (text.as_bytes(), Vec::new());
    while let Some(first) = rest.first() {
        let mut count = 1;
        match scan.edit(*first) {
            Some(Edit::Wait) => break,
            Some(Edit::Omit) => {}
            Some(Edit::Escape(bytes)) => passed.extend(&bytes[..scan.feed(&bytes)]),
            None => {
                count = scan.feed(&rest[..size.min(rest.len())]);
                passed.extend(&rest[..count]);
            }
        }
        rest = &rest[count..];
    }
    String::from_utf8(passed).unwrap()
}

#[test]
fn fuzz_the_scan_edits_only_targets_and_does_not_depend_on_packets() {
    const NEXT: &str = "GET /<> HTTP/1.1\r\n\r\n";
    fuzz(5000, |seed| {
        let mut random = Random(seed);
        let (mut scan, size) = (HeadScan::default(), 1 + random.below(30));
        let lines = [
            "Content-Length: 1\r\n",
            "content-length:1\n",
            "Content-Type: <a>\r\n",
            "A: content-length:\r\n",
        ];
        for _ in 0..3 {
            let (start, fields) = (random.text(&["\r\n"], 2), random.text(&lines, 3));
            let end = ["\n", "\r\n"][random.below(2)];
            let head = |target| format!("{start}PUT {target} HTTP/1.1\r\n{fields}{end}");
            let data = random.text(&[NEXT, "0\r\n\r\n", "\n", "<"], 4);
            let trailers = random.text(&["A: <\r\n", "A: b\n\r\n"], 2);
            let (length, body) = match random.below(2) {
                0 => (Some(data.len() as u64), data),
                _ => (
                    None,
                    format!(
                        "0{:X} ;a=1\r\n{data}.\r\n0\r\n{trailers}\r\n",
                        data.len() + 1
                    ),
                ),
            };
            assert!(!scan.has_begun() && scan.end_head(length).is_none());
            let passed = scanned(&mut scan, &(head("/\"<`?\"`>") + &body + NEXT), size);
            assert_eq!(passed, head("/\"%3C%60?%22`%3E"));
            let has_length = fields
                .lines()
                .any(|it| it.to_lowercase().starts_with("content-l"));
            assert_eq!(scan.end_head(length).unwrap().has_length, has_length);
            assert_eq!(scanned(&mut scan, &(body.clone() + NEXT), size), body);
            scan.resume();
        }
        scanned(&mut scan, "G", size);
        assert!(scan.has_begun());
        size > 15
    });
}

#[test]
fn a_chunk_begins_with_hexadecimal_digits_and_a_whole_line_break() {
    assert_eq!(
        chunked::start(b"1A;x=y\r\nrest", true),
        ChunkStart::Complete { skip: 8, size: 26 }
    );
    assert_eq!(
        chunked::start(b"\r\n0\r\n", false),
        ChunkStart::Complete { skip: 5, size: 0 }
    );
    assert_eq!(chunked::start(b"\r\n1\r", false), ChunkStart::Partial);
    assert_eq!(chunked::start(b"ab1\r\n", false), ChunkStart::Invalid);
    for bad in [
        "\r\n",
        "1\n",
        "+1\r\n",
        "0x1\r\n",
        "1;\r\r\n",
        "10000000000000000\r\n",
        &"0".repeat(1024),
    ] {
        assert_eq!(
            chunked::start(bad.as_bytes(), true),
            ChunkStart::Invalid,
            "{bad:?}"
        );
    }
}
