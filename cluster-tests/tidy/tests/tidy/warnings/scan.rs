//! Finds the texts of warnings in Rust source.
//!
//! A string is one if it has a prefix such as `WARNING`, or follows a name such as `warn` or `notes` in its statement, or in the head
//! of a block around it. So is each string of a variable, constant or function that such a statement uses.

use std::collections::{BTreeMap, BTreeSet};

const PREFIXES: [&str; 4] = ["WARNING", "Warning:", "[Warning]", "Note:"];
/// The parts of a name that make it one of warnings.
const MARKERS: [&str; 7] = [
    "warn", "warns", "warning", "warnings", "note", "notes", "remarks",
];
/// The pairs of names that do so: the steps that `migrate` and the translation of Traefik's labels leave to the user.
const PAIRS: [(&str, &str); 2] = [("Level", "Step"), ("steps", "push")];
/// After these, a marker is the severity of a problem. The doctor shows those as long as they last, and has its own list.
const OF_DOCTOR: [&str; 2] = ["Problem", "Severity"];
/// The brackets after these hold an attribute, a line of the daemon's log or an error.
const OTHER_TEXTS: [&str; 14] = [
    "#",
    "debug!",
    "error!",
    "info!",
    "trace!",
    "warn!",
    "Err",
    "error",
    "expect",
    "map_err",
    "ok_or",
    "ok_or_else",
    "refusals",
    "refuse",
];
/// A shorter string is a key or a part of a sentence.
const MIN_WORDS: usize = 3;

enum Token<'a> {
    /// With single spaces.
    Text(String),
    Name(&'a str),
    Sign(char),
}

/// The length of the string or character at the start, and the string's content.
fn literal(rest: &str) -> Option<(usize, Option<&str>)> {
    if let Some(raw) = rest.strip_prefix('r') {
        let body = raw.trim_start_matches('#');
        let end = format!("\"{}", &raw[..raw.len() - body.len()]);
        let text = body.strip_prefix('"')?.split_once(&end)?.0;
        return Some((1 + text.len() + 2 * end.len(), Some(text)));
    }
    let quote = rest.chars().next().filter(|it| matches!(it, '"' | '\''))?;
    let mut letters = rest.char_indices().skip(1);
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => drop(letters.next()),
            _ if letter == quote => return Some((at + 1, (quote == '"').then(|| &rest[1..at]))),
            // It is a lifetime.
            _ if quote == '\'' && at > 1 && !rest.starts_with("'\\") => break,
            _ => {}
        }
    }
    None
}

fn tokens(mut rest: &str) -> Vec<Token<'_>> {
    let mut all = Vec::new();
    while let Some(first) = rest.chars().next() {
        let is_letter = |it: char| it.is_alphanumeric() || it == '_';
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some((length, text)) = literal(rest) {
            let text = text.map(|it| it.replace("\\\n", "").replace("\\n", " "));
            all.extend(text.map(|it| Token::Text(Vec::from_iter(it.split_whitespace()).join(" "))));
            length
        } else if is_letter(first) || first == '#' {
            let end = rest.find(|it| !is_letter(it)).unwrap_or(rest.len()).max(1);
            let end = end + usize::from(rest[end..].starts_with('!'));
            all.push(Token::Name(&rest[..end]));
            end
        } else {
            all.extend((!first.is_whitespace()).then_some(Token::Sign(first)));
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    all
}

fn is_marker(previous: &str, name: &str) -> bool {
    let is_part = |part: &str| MARKERS.contains(&part.to_lowercase().as_str());
    PAIRS.contains(&(previous, name))
        || name == "ignore!"
        || (previous, name) == ("fn", "ignored")
        || (name.split('_').any(is_part) && !OF_DOCTOR.contains(&previous))
}

/// What holds for the rest of a statement.
#[derive(Clone, Default)]
struct Statement {
    warns: bool,
    is_other_text: bool,
    /// It has one of [`OTHER_TEXTS`], whose brackets are still to come.
    expects_other_text: bool,
    /// The variables, constants and functions that it is a part of.
    owners: Vec<String>,
}

/// What one file has.
#[derive(Default)]
pub(super) struct Scan {
    /// Each sentence, and its statement.
    texts: Vec<(String, Statement)>,
    /// The names that warnings use. That of a variable ends with its position.
    used: BTreeSet<String>,
    /// Its constants and functions.
    defined: Vec<String>,
}

impl Scan {
    /// Without `by_names`, only a prefix makes a warning.
    pub(super) fn of(code: &str, by_names: bool) -> Scan {
        let (tokens, mut scan) = (tokens(code), Scan::default());
        // The open brackets, each with the statement around it, and with how each statement in it begins.
        let mut open = Vec::<(char, Statement, Statement)>::new();
        let (mut now, mut previous) = (Statement::default(), "");
        let mut variables = BTreeMap::<&str, String>::new();
        for (at, token) in tokens.iter().enumerate() {
            let (next, mut ends) = (tokens.get(at + 1), false);
            let is_in_block = |open: &[(char, _, _)]| open.last().is_none_or(|it| it.0 == '{');
            match *token {
                Token::Text(ref text) => {
                    let captured = text
                        .split('{')
                        .skip(1)
                        .filter_map(|it| it.split(['}', ':']).next());
                    let captured = captured.filter(|_| now.warns && !now.is_other_text);
                    scan.used
                        .extend(captured.filter_map(|it| variables.get(it)).cloned());
                    scan.add(text, &now);
                }
                Token::Sign(bracket @ ('(' | '[' | '{')) => {
                    let is_other_text = std::mem::take(&mut now.expects_other_text);
                    let around = now.clone();
                    now.is_other_text |= is_other_text && bracket != '{';
                    open.push((bracket, around, now.clone()));
                }
                Token::Sign(bracket @ (')' | ']' | '}')) => {
                    now = open.pop().expect("brackets match").1;
                    let goes_on = matches!(next, Some(Token::Name("else") | Token::Sign('.')));
                    ends = bracket == '}' && is_in_block(&open) && !goes_on;
                }
                Token::Sign(sign) => ends = sign == ';' || (sign == ',' && is_in_block(&open)),
                Token::Name("mut") => {}
                Token::Name(name) => {
                    let is_error = name == "Error" && matches!(next, Some(Token::Sign(':')));
                    now.expects_other_text |= is_error || OTHER_TEXTS.contains(&name);
                    now.warns |= by_names && is_marker(previous, name);
                    if previous == "let" {
                        variables.insert(name, format!("{name}@{at}"));
                        now.owners.push(variables[name].clone());
                    } else if matches!(previous, "fn" | "const") {
                        variables.retain(|_, _| previous != "fn");
                        now.owners.push(name.into());
                        scan.defined.push(name.into());
                    } else if now.warns && !now.is_other_text {
                        let is_item = matches!(next, Some(Token::Sign('('))) || is_constant(name);
                        let item = is_item.then(|| name.to_owned());
                        scan.used.extend(variables.get(name).cloned().or(item));
                    }
                    previous = name;
                }
            }
            if ends {
                now = open.last().map(|it| it.2.clone()).unwrap_or_default();
            }
        }
        scan
    }

    fn add(&mut self, text: &str, statement: &Statement) {
        let has_prefix = PREFIXES.iter().any(|it| text.contains(it));
        if statement.is_other_text && !has_prefix {
            return;
        }
        let mut statement = statement.clone();
        statement.warns |= has_prefix;
        let inserted = text
            .split(['{', '}'])
            .filter(|it| statement.warns && is_constant(it));
        self.used.extend(inserted.map(str::to_owned));
        if text.split(' ').count() >= if has_prefix { 2 } else { MIN_WORDS } {
            self.texts.push((text.to_owned(), statement));
        }
    }
}

fn is_constant(name: &str) -> bool {
    name.len() > 1 && name.chars().all(|it| it.is_ascii_uppercase() || it == '_')
}

/// The warnings of each file. A name is followed into another file only if no second one defines it.
pub(super) fn warnings(files: &[Scan]) -> Vec<Vec<&str>> {
    let mut definitions = BTreeMap::<&String, usize>::new();
    for name in files.iter().flat_map(|it| &it.defined) {
        *definitions.entry(name).or_default() += 1;
    }
    let used = files.iter().flat_map(|it| &it.used);
    let unique = BTreeSet::from_iter(used.filter(|it| definitions.get(it) == Some(&1)));
    let mut all = Vec::new();
    for file in files {
        let is_used = |name: &String| file.used.contains(name) || unique.contains(name);
        let texts = (file.texts.iter()).filter(|(_, it)| it.warns || it.owners.iter().any(is_used));
        all.push(texts.map(|it| it.0.as_str()).collect());
    }
    all
}
