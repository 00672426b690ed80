use super::Random;
use crate::path::{challenge_token, normal};
use crate::table::{Miss, Table};
use std::collections::BTreeSet;

fn table(keys: &[&'static str]) -> Table<&'static str> {
    let mut table = Table::default();
    for key in keys {
        let (host, path) = key.split_at(key.find('/').unwrap());
        table.insert(host, path, *key);
    }
    table
}

fn is_admin(key: &&str) -> bool {
    key.ends_with("admin")
}

#[test]
fn the_exact_host_comes_before_its_wildcard_and_the_longest_path_first() {
    let mut table = table(&["a.x/api", "a.x/api/v2", "*.x/", "*.x/api/v2/long", "b.x/"]);
    for (host, path, expected) in [
        ("a.x", "/api", Ok(&"a.x/api")),
        ("a.x", "/api/v22", Ok(&"a.x/api")),
        ("a.x", "/api/v2/long", Ok(&"a.x/api/v2")),
        ("a.x", "/apis", Ok(&"*.x/")),
        ("b.x", "/", Ok(&"b.x/")),
        ("c.x", "/api", Ok(&"*.x/")),
        ("c.c.x", "/", Err(Miss::Unknown)),
        (".x", "/", Err(Miss::Unknown)),
        ("x", "/", Err(Miss::Unknown)),
    ] {
        assert_eq!(table.find(host, path, is_admin), expected, "{host}{path}");
    }
    table.insert("b.x", "/", "newer");
    assert_eq!(table.find("b.x", "/", is_admin), Ok(&"newer"));
    table.remove("b.x", |it| *it == "b.x/");
    assert_eq!(table.find("b.x", "/", is_admin), Ok(&"newer"));
    table.remove("b.x", |_| true);
    assert_eq!(table.find("b.x", "/", is_admin), Ok(&"*.x/"));
}

#[test]
fn no_spelling_of_a_path_passes_by_its_route() {
    let table = table(&["x/", "x/admin", "x/open"]);
    let ambiguous = r"//admin /%61dmin /%2561dmin /;a%2fb/admin /;/admin /admin;x /admin%2fx /\admin /%5Cadmin
        /a/../admin /a/%2e%2E/admin /a/..;/admin /a/..%2fadmin /./admin /admin/.. * /ADMIN /Admin/x /%41dmin";
    for path in ambiguous.split_whitespace() {
        assert_eq!(
            table.find("x", path, is_admin),
            Err(Miss::Ambiguous),
            "{path}"
        );
    }
    for path in
        "/a%2fb /a//b /a;b=c/admin /a%20b /.well-known/x /... /100% /a%2fadmin /é /OPEN /Admins /adminé".split(' ')
    {
        assert_eq!(table.find("x", path, is_admin), Ok(&"x/"), "{path}");
    }
    assert_eq!(table.find("x", "/admin//a%2fb;c", is_admin), Ok(&"x/admin"));
}

#[test]
fn an_escaped_dot_segment_passes_if_it_cannot_leave_its_route() {
    let table = table(&["x/", "x/admin", "x/files/open", "y/proxy"]);
    let image = "/proxy/https%3A%2F%2Fx.org%2Fa%2F..%2Fb.png";
    for (host, path, expected) in [
        ("x", image, Ok(&"x/")),
        ("y", image, Ok(&"y/proxy")),
        ("x", "/search/%2E", Ok(&"x/")),
        ("x", "/search/%2E%2E", Ok(&"x/")),
        ("x", "/admin/a/%2e%2e", Ok(&"x/admin")),
        ("x", "/%2e/admin", Err(Miss::Ambiguous)),
        ("x", "/files/a/%2e%2e/open", Err(Miss::Ambiguous)),
        ("x", "/%2e%2e/etc", Err(Miss::Ambiguous)),
        ("x", "/a/../b", Err(Miss::Ambiguous)),
        ("y", "/proxy/%2e%2e/secret", Err(Miss::Ambiguous)),
        (
            "y",
            "/proxy/a%2fb/%2e%2e/%2e%2e/secret",
            Err(Miss::Ambiguous),
        ),
        ("y", "/proxy/;a%2fb/..;/secret", Err(Miss::Ambiguous)),
    ] {
        assert_eq!(table.find(host, path, is_admin), expected, "{host}{path}");
    }
}

/// Resolves dot segments. A path that climbs above the root is left empty.
fn resolve(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." if kept.pop().is_none() => return String::new(),
            ".." => {}
            name => kept.push(name),
        }
    }
    format!("/{}", kept.join("/"))
}

/// All that results from the steps that servers take, in any order and number.
fn readings(path: &str) -> BTreeSet<String> {
    let drop_parameters = |path: &str| {
        let names = path.split('/').map(|it| it.split(';').next().unwrap());
        names.collect::<Vec<_>>().join("/")
    };
    let steps = [
        ("%2f", "/"),
        ("%5c", "\\"),
        ("%3b", ";"),
        ("%2e", "."),
        ("%61", "a"),
        ("%25", "%"),
        ("\\", "/"),
        ("//", "/"),
    ];
    let (mut all, mut new) = (BTreeSet::new(), vec![path.to_owned()]);
    while let Some(path) = new.pop() {
        if all.insert(path.clone()) {
            new.extend(steps.map(|(from, to)| path.replace(from, to)));
            new.extend([drop_parameters(&path), resolve(&path)]);
        }
    }
    all
}

#[test]
fn fuzz_all_readings_of_an_accepted_path_have_its_route() {
    let keys = ["x/a/b/a", "x/a/a", "x/b/b", "x/ab", "x/a", "x/"];
    let table = table(&keys);
    let route = |path: &str| {
        keys.iter()
            .find(|key| **key == "x/" || format!("x{path}/").starts_with(&format!("{key}/")))
    };
    let parts = [
        "/", "/", "/", "a", "a", "b", "b", "/a", "/b", ";", "\\", ".", "%2f", "%5c", "%3b", "%2e",
        "%61", "%252f", "%", "/%2e.", "%2f..",
    ];
    test_support::fuzz(20_000, |seed| {
        let path = format!("/{}", Random(seed).text(&parts, 9));
        let Ok(found) = table.find("x", &path, is_admin) else {
            assert!(
                path.contains(['%', ';', '\\', '.']) || path.contains("//"),
                "{path}"
            );
            return false;
        };
        for reading in readings(&path) {
            assert_eq!(route(&reading), Some(found), "{path} as {reading}");
            assert!(!reading.is_empty(), "{path} leaves the root");
        }
        true
    });
}

#[test]
fn a_path_has_one_normal_form_or_none() {
    for (path, expected) in [
        ("/", "/"),
        ("//admin///a/", "/admin/a/"),
        ("/%61dmin/%7e%40x%2Ecss", "/admin/~@x.css"),
        ("/a%20b/%c3%a9/é/[1]", "/a%20b/%C3%A9/%C3%A9/%5B1%5D"),
        (
            "/a+b%2b/100%25/.well-known/...",
            "/a+b%2B/100%25/.well-known/...",
        ),
    ] {
        assert_eq!(normal(path).as_deref(), Some(expected));
    }
    let refused = r"/a/%2e%2E/b /a/.%2e /a/%2e/b /a/..%2fb /a%2Fb /a/..%5cb /a\b /a/..;/b /a;.css /a%3b.css /a%3f.css
        /a%23.css /a%00.css /a%0a /a/..%20/b /a/%252e%252e/b /%25%36%31 /a/%c0%ae%c0%ae/b /a/%u002e /100% /%2";
    for path in refused.split_whitespace() {
        assert_eq!(normal(path), None, "{path}");
    }
}

#[test]
fn fuzz_a_normal_path_has_one_reading() {
    let parts = [
        "/", "/", "/a", "/b", "a", "b", ".", "%2e", "%61", "%61", "%25", "61", "%2f", ";", "%5c",
    ];
    test_support::fuzz(20_000, |seed| {
        let path = format!("/{}", Random(seed).text(&parts, 6));
        let Some(one) = normal(&path) else {
            return false;
        };
        assert_eq!(normal(&one).as_ref(), Some(&one), "{path}");
        for reading in readings(&one) {
            assert_eq!(
                reading.replace("%25", "%"),
                one.replace("%25", "%"),
                "{path}"
            );
        }
        true
    });
}

#[test]
fn a_challenge_token_is_base64url() {
    assert_eq!(
        challenge_token("/.well-known/acme-challenge/aZ0-_"),
        Some("aZ0-_")
    );
    for token in ["", "a/b", "<b>", "a.b", &"a".repeat(257)] {
        assert_eq!(
            challenge_token(&format!("/.well-known/acme-challenge/{token}")),
            None
        );
    }
}
