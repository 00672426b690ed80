//! File encodings, the printer, and the limits.

use dockerfile::{Chmod, Dockerfile};
use proptest::prelude::*;

use crate::fuzz::{PIECES, check_invariants};
use crate::scenarios;
use crate::transcript::{planned, read, transcript};

pub(crate) fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    vec![
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
        text.replace('\n', "\r").into(),
        text.trim_end().into(),
        [text.as_bytes(), b"# by J\xfcrgen\n"].concat(),
    ]
}

#[test]
fn scenarios_parse_the_same_in_any_encoding_and_round_trip() {
    for scenario in scenarios::all() {
        let (options, show, file) = read(&scenario.given);
        let clean = transcript(file.as_bytes(), &options, show);
        for bytes in encodings(file) {
            assert_eq!(
                transcript(&bytes, &options, show),
                clean,
                "{}",
                scenario.name
            );
        }
        check_invariants(file.as_bytes(), &options);
    }
}

#[test]
fn non_breaking_spaces_count_as_spaces() {
    let file = "FROM a\nENV A=1 \\\n__B=2\nWORKDIR _/app_\nCMD [\"sh\"]_\n";
    let with = |space| {
        Dockerfile::parse(file.replace('_', space).as_bytes())
            .unwrap()
            .to_string()
    };
    assert_eq!(with("\u{a0}"), with(" "));
}

#[test]
fn non_text_input_is_reported() {
    for (bytes, cause) in [
        (&b"FROM a\nLABEL a=\xfc"[..], "line 2 is not UTF-8"),
        (b"\xff\xfeF\0R", "not valid UTF-16"),
        (b"\x1f\x8b\x08\0", "not UTF-8"),
        (b"FROM a\0", "NUL bytes"),
        (b"F\0R\0O\0M\0", "UTF-16 without a byte-order mark"),
        (b"FROM\xc2\xa0a", "U+00A0"),
        (b"", "cannot be empty"),
    ] {
        let error = Dockerfile::parse(bytes).unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
}

#[test]
fn an_error_shows_its_lines() {
    let file = "FROM a\nRUNN b \\\n  c\nRUN d\n";
    let shown = planned(file)
        .unwrap_err()
        .lines
        .unwrap()
        .excerpt("Dockerfile", file.as_bytes());
    let rule = "-".repeat(20);
    assert_eq!(
        shown,
        format!(
            "Dockerfile:2\n{rule}\n   1 |     FROM a\n   2 | >>> RUNN b \\\n   3 | >>>   c\n   4 |     RUN d\n{rule}\n"
        )
    );
}

#[test]
fn only_the_credentials_of_urls_are_hidden() {
    let quoted = |text: &str| dockerfile::quotable(text.as_bytes());
    for text in [
        "ADD https://*@a.test/b@c /",
        r#"ADD ["http://*@a.test","http://b.test","http://*@c.test","@"]"#,
        "RUN get http://a.test/?to=http://*@b.test;get ftp://*@c.test me@d.test",
        "ADD ssh://git@a.test/r git+ssh://git@a.test/r git@a.test:r /",
    ] {
        for credentials in ["token", "me:a,b", "me@a.test:ä@;#?", r#"me:"$WORD""#] {
            assert_eq!(
                quoted(&text.replace('*', credentials)).trim_end(),
                text.replace('*', "xxxxx")
            );
        }
    }
}

#[test]
fn a_short_file_cannot_take_all_memory_or_stack() {
    let large = "ENV A=$A$A\n".repeat(20);
    for (text, cause) in [
        (large.repeat(4), "grows beyond"),
        (large.clone() + "ENV B=${A//?/$A}", "grows beyond"),
        (large + &"RUN x\n".repeat(100), "grows beyond"),
        (format!("EXPOSE {}", "1-65535 ".repeat(100)), "grows beyond"),
        (
            format!("USER {}", "${a:-".repeat(10_000)),
            "nested more than",
        ),
        ("ONBUILD ".repeat(8_000), "Chaining"),
        (
            format!("RUN {}", "a".repeat(70_000)),
            "max allowed size of 65535",
        ),
        ("USER a\n".repeat(10_000), "more than 10000 instructions"),
    ] {
        assert!(
            planned(&format!("FROM a\nENV A=a\n{text}"))
                .is_err_and(|error| error.message.contains(cause)),
            "{cause}"
        );
    }
}

#[test]
fn modes_change_as_by_chmod() {
    for (text, before, directory, after) in [
        ("640", 0o777, false, 0o640),
        ("+x", 0o644, false, 0o755),
        ("u=rwX,go=rX", 0o600, false, 0o644),
        ("u=rwX,go=rX", 0o600, true, 0o755),
        ("a=rX", 0o700, false, 0o555),
        ("g=u-w,o=", 0o707, false, 0o750),
        ("u+s,+t", 0o755, true, 0o5755),
    ] {
        assert_eq!(
            Chmod::parse(text).unwrap().apply(before, directory),
            after,
            "{text}"
        );
    }
    for text in ["", "8", "17777", "u", "z+x", "u+q", "u+x,"] {
        assert!(Chmod::parse(text).is_err(), "{text}");
    }
}

#[test]
fn an_instruction_that_ends_in_the_escape_is_printed_apart_from_the_next() {
    for text in ["FROM a\nRUN a \\\u{a0}\nRUN b", "FROM a\nRUN a \\ \\"] {
        assert!(check_invariants(text.as_bytes(), &read("").0), "{text:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn any_instruction_is_refused_or_round_trips(
        (name, _) in prop::sample::select(&dockerfile::INSTRUCTIONS[..]),
        pieces in prop::collection::vec(prop::sample::select(PIECES), 0..10),
    ) {
        check_invariants(format!("FROM a\n{name} {}", pieces.concat()).as_bytes(), &read("").0);
    }
}
