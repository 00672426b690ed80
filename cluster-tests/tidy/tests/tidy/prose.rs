//! Rules for names, comments, messages and the manual.

use std::path::Path;

use crate::support::{root, sources};

/// Private terms, and what to write instead. Plurals are found too.
const REPLACED: &[(&str, &str)] = &[
    ("anew", "again"),
    ("cable", "veth or link"),
    ("desk", "context"),
    ("door", "endpoint or server"),
    ("guest", "standalone container"),
    ("ladder", "task state order"),
    ("leg", "host endpoint"),
    ("minds", "loop state"),
    ("picture", "image"),
    ("seat", "lease"),
    ("way back", "return route"),
    ("wish", "request"),
    ("wished", "requested"),
    ("wishes", "requests"),
    ("is no", "is not a valid ..."),
];
/// Ordinary English that contains a replaced term.
const ORDINARY: &[&str] = &["there is no", "is no longer"];
/// Type names that do not say of what.
const VAGUE_TYPES: &[&str] = &["Place", "Plan"];

/// The lower-case words of a line, also those inside `snake_case` and `CamelCase` names, with a space around each.
fn words(line: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for letter in line.chars().chain([' ']) {
        let ends_word =
            !letter.is_alphanumeric() || (letter.is_uppercase() && previous.is_lowercase());
        if ends_word && !words.ends_with(' ') {
            words.push(' ');
        }
        if letter.is_alphanumeric() {
            words.extend(letter.to_lowercase());
        }
        previous = letter;
    }
    words
}

fn private_terms(line: &str) -> Vec<(&'static str, &'static str)> {
    let mut words = words(line);
    for phrase in ORDINARY {
        words = words.replace(phrase, "-");
    }
    let occurs = |term: &str| {
        let mut after = words
            .match_indices(term)
            .filter(|(at, _)| words[..*at].ends_with(' '));
        after.any(|(at, _)| {
            words[at + term.len()..]
                .trim_start_matches('s')
                .starts_with(' ')
        })
    };
    let terms = REPLACED.iter().copied();
    terms.filter(|(term, _)| occurs(term)).collect()
}

/// "Guest" is the usual term for a virtual machine, and the gRPC service `Guests` keeps its name for older nodes.
fn may_say_guest(path: &Path, line: &str) -> bool {
    let generated = [
        "pb::guests",
        "mod guests",
        "starling.guests",
        "guests.proto",
        "GuestsClient",
        "GuestsServer",
        "impl Guests",
    ];
    path.starts_with("scripts")
        || path.ends_with("guests.proto")
        || generated.iter().any(|name| line.contains(name))
}

#[test]
fn private_terms_stay_out() {
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        let path = path.strip_prefix(root()).expect("a file of the repository");
        let is_recorded =
            path.starts_with("cluster-tests/data") || path.iter().any(|it| it == "fixtures");
        if is_recorded || path.ends_with("tidy/prose.rs") {
            continue;
        }
        let name = path.to_string_lossy();
        for (number, line) in (0..).zip([&*name].into_iter().chain(content.lines())) {
            for (term, instead) in private_terms(line) {
                if term != "guest" || !may_say_guest(path, line) {
                    wrong.push(format!("{name}:{number}: \"{term}\": write \"{instead}\""));
                }
            }
            let mut names = line.split(|c: char| !c.is_alphanumeric());
            let declared = names.find(|word| ["struct", "enum", "type"].contains(word));
            if let Some(vague) = declared
                .and(names.next())
                .filter(|n| VAGUE_TYPES.contains(n))
            {
                wrong.push(format!("{name}:{number}: {vague} of what?"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn terms_are_found_inside_names_but_not_inside_words() {
    let found = |line| -> Vec<_> { private_terms(line).into_iter().map(|it| it.0).collect() };
    assert_eq!(
        found("fn add_way_back(legs: BuildDoor)"),
        ["door", "leg", "way back"]
    );
    assert_eq!(found("80x is no port"), ["is no"]);
    assert!(found("There is no legacy Desktop; it is not applicable").is_empty());
}

/// The fragment that links to a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().replace(' ', "-")
}

#[test]
fn links_of_the_manual_lead_somewhere() {
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        if path.extension().is_none_or(|end| end != "md") {
            continue;
        }
        let links = content
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => path.clone(),
                _ => path.with_file_name(file),
            };
            let page = std::fs::read_to_string(&target).unwrap_or_default();
            let mut headings = page.lines().filter(|line| line.starts_with('#'));
            if !target.exists() || !(fragment.is_empty() || headings.any(|h| anchor(h) == fragment))
            {
                wrong.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
