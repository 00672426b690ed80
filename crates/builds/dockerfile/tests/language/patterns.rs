//! `.dockerignore`.

use dockerfile::{Patterns, Wildcard};
use proptest::prelude::*;

/// The lines of an ignore file | ignored paths | kept paths.
const CASES: &str = r"
a                  | a a/b            | b/a ab .
/a/;./b//c/../d    | a b/d/e          | b b/c
#a; #b;c #d        | #b               | #a a c
*                  | a .a a/b         | .
.;/                |                  | a .
*/t*               | a/t a/tmp/x      | t a/b/t
t?                 | ta té            | t t/a tab
**/*.go            | a.go a/b/c.go    | a.goo ago
**/a               | a b/c/a b/a/c    | ba b/ca
a/**               | a/b a/b/c        | a ab
a/**/b             | a/b a/x/y/b      | a/xb ab
**.log             | a.log a/b.log    | a.logs
[a-c]x;[^a]y;[!a]z | bx by !z az      | dx ay bz
\*;a.b;(c)+;\!d    | * a.b (c)+ !d    | a axb cc
*.md;!R*.md;RS.md  | a.md RS.md       | R.md d/a.md
*[_-]x;*[-_]y      | a_x a-x a-y a_y  | aax a.y
!a;a               | a                |
a;! /a/b           | a a/c            | a/b a/b/c
*;!src;**/*.o      | x src/a.o        | src src/a.c";

#[test]
fn ignore_files_match_as_in_docker_in_any_encoding() {
    for case in CASES.lines().skip(1) {
        let cells: Vec<_> = case.split('|').collect();
        for bytes in crate::reading::encodings(&(cells[0].replace(';', "\n") + "\n")) {
            let patterns = Patterns::parse_ignore_file(&bytes).unwrap();
            for (paths, out) in [(cells[1], true), (cells[2], false)] {
                paths
                    .split_whitespace()
                    .for_each(|path| assert_eq!(patterns.matches(path), out, "{path} in {case}"));
            }
        }
    }
}

#[test]
fn a_bad_pattern_is_refused_with_its_line() {
    for text in ["!", "[", "[]", "[a-", "a\\"] {
        assert!(
            Patterns::parse_ignore_file(format!("a\n{text}").as_bytes())
                .unwrap_err()
                .starts_with("line 2: "),
            "{text}"
        );
    }
}

#[test]
fn a_directory_is_entered_only_for_a_later_exception_below_it() {
    for (list, skip) in [
        ("a", true),
        ("b", false),
        ("a !a/b", false),
        ("!a/b a", true),
        ("a !b/c !ab", true),
        ("a !*.md", true),
        ("a !*/b", false),
        ("a !**/b", false),
    ] {
        assert_eq!(
            Patterns::new(list.split(' ')).unwrap().may_skip("a"),
            skip,
            "{list}"
        );
    }
}

/// A backtracking matcher would never finish.
#[test]
fn many_stars_are_matched() {
    assert!(
        !Wildcard::new(&("*a".repeat(100) + "[b]"))
            .unwrap()
            .matches(&"a".repeat(250))
    );
    assert!(
        !Wildcard::new(&("**/a/".repeat(100) + "[b]"))
            .unwrap()
            .matches(&"a/".repeat(250))
    );
}

/// A naive reference implementation of the rules.
fn naive_match(pattern: &str, path: &str) -> bool {
    if let Some(rest) = pattern.strip_prefix("**/") {
        return naive_match(rest, path)
            || path
                .split_once('/')
                .is_some_and(|(_, below)| naive_match(pattern, below));
    }
    let letter = path.starts_with(|c| c != '/');
    match pattern.split_at_checked(1) {
        None => path.is_empty(),
        Some(("*", rest)) => {
            naive_match(rest, path) || (letter && naive_match(pattern, &path[1..]))
        }
        Some(("?", rest)) => letter && naive_match(rest, &path[1..]),
        Some((c, rest)) => path
            .strip_prefix(c)
            .is_some_and(|path| naive_match(rest, path)),
    }
}

const PATTERN: &str = r"((\*\*|\*|[ab?]\*?)/){0,2}\*?[ab?]\*?";
const PATH: &str = "([ab]{1,2}/){0,2}[ab]{1,2}";

proptest! {
    #[test]
    fn matching_follows_the_rules(pattern in PATTERN, path in PATH) {
        prop_assert_eq!(Wildcard::new(&pattern).unwrap().matches(&path), naive_match(&pattern, &path));
    }

    #[test]
    fn a_walk_never_skips_a_directory_that_it_needs(lines in prop::collection::vec(("!?", PATTERN), 1..5), above in PATH, below in PATH) {
        let patterns = Patterns::new(lines.into_iter().map(|(mark, pattern)| mark + &pattern)).unwrap();
        crate::fuzz::check_walk(&patterns, &above, &below);
    }
}
