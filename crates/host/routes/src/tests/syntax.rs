use super::Random;
use crate::chunked::{self, ChunkStart};
use crate::fields::{self, Passes};
use crate::head::HeadScan;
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
fn fuzz_the_scan_of_a_head_does_not_depend_on_its_packets() {
    fuzz(5000, |seed| {
        let mut random = Random(seed);
        let lines = [
            "Content-Length: 1\r\n",
            "content-length:1\n",
            "Content-Type: a\r\n",
            "A: content-length:\r\n",
            "\r\n",
            "\n",
        ];
        let text = format!(
            "{}GET / HTTP/1.1\r\n{}",
            random.text(&["\r\n"], 2),
            random.text(&lines, 5)
        );
        let mut scan = HeadScan::default();
        text.as_bytes()
            .chunks(1 + random.below(30))
            .for_each(|it| scan.feed(it));
        let mut head = text.trim_start().lines().take_while(|it| !it.is_empty());
        assert_eq!(
            scan.has_length,
            head.any(|it| it.to_lowercase().starts_with("content-length:")),
            "{text:?}"
        );
        assert!(scan.begun);
        scan.has_length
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
