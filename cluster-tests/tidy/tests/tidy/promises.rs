//! Each promise in `SECURITY.md` names a test that exists and is not ignored.

use crate::support::{root, sources};

/// Whether the file has a test of this name that the gate runs.
fn runs_test(content: &str, name: &str) -> bool {
    content
        .match_indices(&format!("fn {name}("))
        .any(|(at, _)| {
            let above = content[..at].rsplit('\n').skip(1).map(str::trim);
            let attributes: Vec<&str> = above.take_while(|line| line.starts_with("#[")).collect();
            let has = |start| attributes.iter().any(|line| line.starts_with(start));
            (has("#[test") || has("#[tokio::test")) && !has("#[ignore")
        })
}

#[test]
fn each_promise_names_a_test_that_runs() {
    let page = std::fs::read_to_string(root().join("SECURITY.md")).expect("SECURITY.md exists");
    let sources = sources();
    let rows = page.lines().filter(|line| line.starts_with("| "));
    let promises: Vec<&str> = rows.filter(|row| !row.starts_with("| Promise |")).collect();
    assert!(!promises.is_empty(), "SECURITY.md has no table of promises");
    let mut wrong = Vec::new();
    for promise in promises {
        let last_cell = promise.rsplit('|').nth(1).unwrap_or_default();
        let names: Vec<&str> = last_cell.split('`').skip(1).step_by(2).collect();
        if names.is_empty() {
            wrong.push(format!("no test is named in: {promise}"));
        }
        for name in names {
            if !sources.iter().any(|(_, content)| runs_test(content, name)) {
                wrong.push(format!("the gate runs no test {name}"));
            }
        }
    }
    assert!(wrong.is_empty(), "SECURITY.md:\n{}", wrong.join("\n"));
}

#[test]
fn helpers_and_ignored_tests_prove_nothing() {
    let file = "#[test]\nfn a() {}\nfn b() {}\n#[test]\n#[ignore]\nfn c() {}\n  #[tokio::test]\n  async fn d() {}\n";
    let found = ["a", "b", "c", "d", "e"].map(|name| runs_test(file, name));
    assert_eq!(found, [true, false, false, true, false]);
}
