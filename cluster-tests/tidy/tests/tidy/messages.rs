//! Code decides by values, so that a message can be reworded.

use crate::support::{root, sources};

/// The files that may search a message, by the ends of their paths.
const READERS: &[&str] = &[
    // What older versions, Docker and other programs send.
    "notation/src/reason/released.rs",
    "notation/src/reason/released/programs.rs",
    // These add a line number or a name to an error unless it is there.
    "api/src/build/text.rs",
    "deploy/src/compose/containers.rs",
];

fn searches_a_message(line: &str) -> bool {
    let methods = [
        ".contains(",
        ".starts_with(",
        ".ends_with(",
        ".strip_prefix(",
    ];
    let searches = |name: &str| {
        methods
            .iter()
            .any(|it| line.contains(&format!("{name}{it}")))
    };
    let names = [
        "message",
        "message()",
        "error",
        ".err",
        "why",
        "said",
        "stderr",
        "causes",
        ".reason",
    ];
    names.into_iter().any(searches)
}

#[test]
fn only_the_listed_files_search_a_message() {
    assert!(searches_a_message("status.message.ends_with(TEXT)"));
    let mut found = Vec::new();
    for (path, content) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the checkout");
        let name = path.to_string_lossy();
        let is_product = name.starts_with("crates/")
            && name.contains("/src/")
            && name.ends_with(".rs")
            && !name.contains("test");
        if !is_product || READERS.iter().any(|end| name.ends_with(end)) {
            continue;
        }
        let lines = content
            .lines()
            .take_while(|it| !it.ends_with("mod tests {"));
        let lines = lines.filter(|it| searches_a_message(it));
        found.extend(lines.map(|line| format!("{name}: {}", line.trim())));
    }
    assert!(
        found.is_empty(),
        "decide by a value of `notation::reason` instead:\n{}",
        found.join("\n")
    );
}
