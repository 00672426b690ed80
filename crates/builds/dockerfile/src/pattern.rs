//! `.dockerignore`, `--exclude` and the wildcards of COPY.
//!
//! Matching tracks all possible positions in a pattern at once, so the time is at most the product of the two lengths.

use crate::path::clean;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Letter(char),
    /// `?`.
    One,
    /// `[a-z]`, and whether it starts with `^`.
    Class(Vec<(char, char)>, bool),
    /// `*`.
    Within,
    /// Anything, across directories.
    Across,
    /// The next two tokens may be skipped, which lets `**/` match zero directories.
    Optional,
}

/// One pattern: `*`, `?`, `[a-z]`, `[^a]`, `\` and `**`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wildcard {
    tokens: Vec<Token>,
    /// The longest run of literal characters. A path without it is rejected immediately.
    needle: String,
}

/// The result of matching a pattern against a path.
#[derive(Default)]
struct Found {
    itself: bool,
    parent: bool,
    /// A longer path could match.
    open: bool,
}

impl Wildcard {
    /// Whether a COPY source has a wildcard. If not, it is a literal name.
    pub fn is_in(text: &str) -> bool {
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            match c {
                '\\' => {
                    chars.next();
                }
                '*' | '?' | '[' => return true,
                _ => {}
            }
        }
        false
    }

    /// Parses a pattern for one name or for a whole path.
    pub fn new(text: &str) -> Result<Self, String> {
        let tokens = tokens(text).ok_or_else(|| format!("syntax error in pattern {text:?}: close each [ and write \\[ or \\\\ for the literal character"))?;
        let letter = |token: &Token| match token {
            Token::Letter(c) if *c != '/' => Some(*c),
            _ => None,
        };
        let longest = tokens
            .split(|token| letter(token).is_none())
            .max_by_key(|run| run.len());
        let needle = longest.into_iter().flatten().filter_map(letter).collect();
        Ok(Self { tokens, needle })
    }

    /// Whether it matches the whole of `path`.
    pub fn matches(&self, path: &str) -> bool {
        path.contains(&self.needle) && self.follow(path).itself
    }

    /// Whether it matches `path` or a directory above it.
    pub fn covers(&self, path: &str) -> bool {
        path.contains(&self.needle) && {
            let found = self.follow(path);
            found.itself || found.parent
        }
    }

    /// Whether it could match something within `directory`.
    pub fn may_match_below(&self, directory: &str) -> bool {
        matches!(directory, "" | ".") || self.follow(&format!("{directory}/")).open
    }

    fn follow(&self, path: &str) -> Found {
        let end = self.tokens.len();
        let (mut now, mut next) = (vec![false; end + 1], vec![false; end + 1]);
        let mut found = Found::default();
        now[0] = true;
        self.spread(&mut now);
        for c in path.chars() {
            found.parent |= c == '/' && now[end];
            next.fill(false);
            for (at, token) in self.tokens.iter().enumerate().filter(|(at, _)| now[*at]) {
                match token {
                    Token::Letter(letter) => next[at + 1] |= c == *letter,
                    Token::One => next[at + 1] |= c != '/',
                    Token::Class(ranges, negated) => {
                        next[at + 1] |=
                            ranges.iter().any(|(low, high)| (*low..=*high).contains(&c)) != *negated
                    }
                    Token::Within => next[at] |= c != '/',
                    Token::Across => next[at] = true,
                    Token::Optional => {}
                }
            }
            if !next.contains(&true) {
                return found;
            }
            self.spread(&mut next);
            std::mem::swap(&mut now, &mut next);
        }
        Found {
            itself: now[end],
            open: now[..end].contains(&true),
            ..found
        }
    }

    /// Adds the positions that are reachable without consuming a character.
    fn spread(&self, positions: &mut [bool]) {
        for (at, token) in self.tokens.iter().enumerate() {
            match token {
                Token::Within | Token::Across if positions[at] => positions[at + 1] = true,
                Token::Optional if positions[at] => {
                    (positions[at + 1], positions[at + 3]) = (true, true)
                }
                _ => {}
            }
        }
    }
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    // Docker treats `**` before literal characters as "ends with", so `**.log` matches `a/b.log`.
    if let Some(end) = text.strip_prefix("**")
        && !end.starts_with('/')
        && !end.contains(['*', '?', '[', ']', '\\'])
    {
        return Some(
            [Token::Across]
                .into_iter()
                .chain(end.chars().map(Token::Letter))
                .collect(),
        );
    }
    let (mut chars, mut tokens) = (text.chars().peekable(), Vec::new());
    while let Some(c) = chars.next() {
        match c {
            '*' if chars.next_if_eq(&'*').is_some() => {
                chars.next_if_eq(&'/');
                match chars.peek() {
                    None => tokens.push(Token::Across),
                    Some(_) => tokens.extend([Token::Optional, Token::Across, Token::Letter('/')]),
                }
            }
            '*' => tokens.push(Token::Within),
            '?' => tokens.push(Token::One),
            '\\' => tokens.push(Token::Letter(chars.next()?)),
            '[' => {
                let (negated, mut ranges) = (chars.next_if_eq(&'^').is_some(), Vec::new());
                while ranges.is_empty() || chars.next_if_eq(&']').is_none() {
                    let low = member(&mut chars)?;
                    // A dash at either end is literal.
                    let ends = chars.clone().nth(1) == Some(']');
                    ranges.push((
                        low,
                        match chars.next_if(|c| *c == '-' && !ends) {
                            Some(_) => member(&mut chars)?,
                            None => low,
                        },
                    ));
                }
                tokens.push(Token::Class(ranges, negated));
            }
            c => tokens.push(Token::Letter(c)),
        }
    }
    Some(tokens)
}

fn member(chars: &mut impl Iterator<Item = char>) -> Option<char> {
    match chars.next()? {
        '\\' => chars.next(),
        ']' => None,
        c => Some(c),
    }
}

/// A list of patterns in which the last match wins; `!` marks an exception. Paths are relative and clean: `a/b`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Patterns(Vec<Rule>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Rule {
    text: String,
    exception: bool,
    wildcard: Wildcard,
}

impl Patterns {
    /// Parses the raw bytes of a `.dockerignore`.
    pub fn parse_ignore_file(bytes: &[u8]) -> Result<Self, String> {
        let mut rules = Vec::new();
        for (index, line) in crate::text::decode(bytes)?.lines().enumerate() {
            if !line.starts_with('#') {
                rules.extend(
                    Self::new([line])
                        .map_err(|why| format!("line {}: {why}", index + 1))?
                        .0,
                );
            }
        }
        Ok(Self(rules))
    }

    /// Parses individual patterns, as given by `--exclude` and the protocol.
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, String> {
        let mut rules = Vec::new();
        for pattern in patterns {
            let (mark, path) = match pattern.as_ref().trim() {
                "" => continue,
                "!" => {
                    return Err(
                        "illegal exclusion pattern: \"!\": follow it with the path to keep".into(),
                    );
                }
                text => text.split_at(usize::from(text.starts_with('!'))),
            };
            let path = clean(path.trim());
            let path = path
                .strip_prefix('/')
                .filter(|rest| !rest.is_empty())
                .unwrap_or(&path);
            rules.push(Rule {
                text: format!("{mark}{path}"),
                exception: !mark.is_empty(),
                wildcard: Wildcard::new(path)?,
            });
        }
        Ok(Self(rules))
    }

    /// The cleaned patterns, for the protocol.
    pub fn texts(&self) -> Vec<String> {
        self.0.iter().map(|rule| rule.text.clone()).collect()
    }

    /// Whether there is no pattern.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `path` or one of its parent directories matches. For an ignore file, whether `path` is ignored.
    pub fn matches(&self, path: &str) -> bool {
        !matches!(path, "" | ".")
            && self
                .0
                .iter()
                .rfind(|rule| rule.wildcard.covers(path))
                .is_some_and(|rule| !rule.exception)
    }

    /// Whether `directory` and everything that it could contain match, so that a walk that excludes matches can skip
    /// it.
    pub fn may_skip(&self, directory: &str) -> bool {
        let mut later = self
            .0
            .iter()
            .rev()
            .take_while(|rule| !rule.wildcard.covers(directory));
        self.matches(directory)
            && !later.any(|rule| rule.exception && rule.wildcard.may_match_below(directory))
    }

    /// Whether anything within `directory` could match, so that a walk that looks for matches must enter it.
    pub fn may_match_below(&self, directory: &str) -> bool {
        self.matches(directory)
            || self
                .0
                .iter()
                .any(|rule| !rule.exception && rule.wildcard.may_match_below(directory))
    }
}
