//! The messages that the manual explains are ones that the product has.

use crate::support::{root, sources};

/// The words that stand for a varying part of a message, as `…` does.
const PLACEHOLDERS: &[&str] = &[
    "ADDRESS", "ID", "IMAGE", "N", "NAME", "NODE", "SERVICE", "URL", "VOLUME",
];
/// The pages whose last section lists messages, each at the beginning of an item.
const PAGES: &[&str] = &[
    "guides/backup.md",
    "guides/commands-and-jobs.md",
    "guides/go-back.md",
    "guides/https.md",
    "guides/lost-host.md",
    "guides/maintenance.md",
    "guides/migrating.md",
    "guides/network-security.md",
    "guides/nodes.md",
    "guides/pipeline.md",
    "guides/recover-managers.md",
    "guides/stacks.md",
    "guides/standbys.md",
    "guides/test-backups.md",
    "guides/updates.md",
    "guides/watching.md",
    "guides/what-if.md",
    "reference/keys.md",
    "reference/virtual-machines.md",
];

/// The lines of the product that have a string, with each string on one line. Comments and tests do not count.
fn product_lines() -> Vec<String> {
    let mut found = Vec::new();
    for (path, content) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the checkout");
        let name = path.to_string_lossy();
        // `released` has the texts of earlier versions.
        let is_excluded = name.contains("test") || name.contains("released");
        if !name.starts_with("crates/") || !name.ends_with(".rs") || is_excluded {
            continue;
        }
        let lines = content.lines().take_while(|line| *line != "mod tests {");
        let lines = lines.map(str::trim_start);
        let code = Vec::from_iter(lines.filter(|line| !line.starts_with("//"))).join("\n");
        let code = code.replace("\\\n", "");
        found.extend(code.lines().filter(|it| it.contains('"')).map(Into::into));
    }
    found
}

/// The texts of a message between its varying parts.
fn fixed_parts(message: &str) -> Vec<String> {
    let mut marked = String::new();
    for piece in message.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
        marked += &match PLACEHOLDERS.contains(&word) {
            true => piece.replacen(word, "…", 1),
            false => piece.to_owned(),
        };
    }
    Vec::from_iter(marked.split('…').map(|part| part.trim().to_owned()))
}

fn has_parts(line: &str, parts: &[String]) -> bool {
    let mut parts = parts.iter();
    let rest = parts.try_fold(line, |rest, part| Some(rest.split_once(part.as_str())?.1));
    rest.is_some()
}

/// The code span with which a row of a table or an item of a list begins.
fn quoted(line: &str) -> Option<&str> {
    let text = line.strip_prefix("| ").or(line.strip_prefix("- "))?;
    let quote = ["``", "`"].into_iter().find(|it| text.starts_with(it))?;
    Some(text[quote.len()..].split_once(quote)?.0.trim())
}

#[test]
fn a_message_fits_only_a_string_with_all_its_words() {
    let message = quoted("| `node NODE is down (N left)` | `cause` |").expect("a message");
    let fits = |line| has_parts(line, &fixed_parts(message));
    assert!(fits(r#""node {name} is down ({count} left)""#));
    assert!(!fits(r#""node {name} is away ({count} left)""#));
    assert!(!fits(r#""({count} left) node {name} is down""#));
}

#[test]
fn the_product_has_each_message_that_the_manual_explains() {
    let read = |page: &str| std::fs::read_to_string(root().join("docs").join(page)).expect(page);
    let mut texts = vec![("messages", read("reference/messages.md"))];
    for path in PAGES {
        let page = read(path);
        let (_, section) = page.split_once("## What can go wrong").expect(path);
        texts.push((path, section.into()));
    }
    let (product, mut missing) = (product_lines(), Vec::new());
    for (page, text) in &texts {
        let messages = Vec::from_iter(text.lines().filter_map(quoted));
        assert!(!messages.is_empty(), "{page} quotes no message");
        for message in messages {
            let parts = fixed_parts(message);
            if !product.iter().any(|line| has_parts(line, &parts)) {
                missing.push(format!("{page}: {message}"));
            }
        }
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}
