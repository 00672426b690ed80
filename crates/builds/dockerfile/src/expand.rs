//! Quotes, escapes and variables in the arguments of instructions.

use std::collections::{BTreeMap, BTreeSet};

use crate::budget::Budget;
use crate::substitute::Glob;

/// The maximum nesting of `${a:-${b:-…}}`. Each level uses stack space.
const MAX_DEPTH: usize = 32;

/// Variables by name. `None` means declared without a value.
pub(crate) type Variables = BTreeMap<String, Option<String>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Word,
    /// Quotes are literal, and the escape character is always a backslash.
    Heredoc,
    /// For progress output: quotes, escapes and unset variables stay as written.
    Shown,
    /// For the unsplit arguments of `--change`: quotes and escapes stay as written, except in `\$`.
    Verbatim,
}

pub(crate) struct Expander<'a> {
    pub(crate) variables: &'a Variables,
    pub(crate) budget: &'a Budget,
    pub(crate) escape: char,
}

impl Expander<'_> {
    /// Returns the expanded text, and the undeclared names that it uses.
    pub(crate) fn expand(
        &self,
        text: &str,
        mode: Mode,
    ) -> Result<(String, BTreeSet<String>), String> {
        let escape = if mode == Mode::Heredoc {
            '\\'
        } else {
            self.escape
        };
        let mut reader = Reader {
            with: self,
            mode,
            escape,
            rest: text,
            depth: 0,
            undeclared: BTreeSet::new(),
        };
        let out = reader
            .until(None, matches!(mode, Mode::Shown | Mode::Verbatim))
            .map_err(|why| format!("failed to process {text:?}: {why}"))?;
        Ok((out, reader.undeclared))
    }
}

struct Reader<'a> {
    with: &'a Expander<'a>,
    mode: Mode,
    escape: char,
    rest: &'a str,
    depth: usize,
    undeclared: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let c = chars.next();
        self.rest = chars.as_str();
        c
    }

    fn eat(&mut self, c: char) -> bool {
        self.rest.starts_with(c) && self.next().is_some()
    }

    fn until(&mut self, stop: Option<char>, keep_escapes: bool) -> Result<String, String> {
        let (mut out, mut quote) = (String::new(), None);
        while let Some(c) = self.next() {
            match c {
                c if quote.is_none() && stop == Some(c) => return Ok(out),
                '\'' | '"' if self.mode != Mode::Heredoc && quote.is_none_or(|open| open == c) => {
                    quote = quote.xor(Some(c));
                    out.extend(matches!(self.mode, Mode::Shown | Mode::Verbatim).then_some(c));
                }
                c if quote == Some('\'') => out.push(c),
                '$' => out += &self.variable()?,
                c if c == self.escape
                    && (quote.is_none() || self.rest.starts_with(['"', '$', c])) =>
                {
                    let is_dollar = self.mode == Mode::Verbatim && self.rest.starts_with('$');
                    out.extend((keep_escapes && !is_dollar).then_some(c));
                    out.extend(self.next());
                }
                c => out.push(c),
            }
        }
        let open = match (quote, stop) {
            (None, None) => return Ok(out),
            (_, None) if self.mode == Mode::Verbatim => return Ok(out),
            (None, Some(stop)) => return Err(format!("syntax error: missing '{stop}'")),
            (Some('"'), _) => "double",
            (Some(_), _) => "single",
        };
        Err(format!(
            "unexpected end of statement while looking for matching {open}-quote"
        ))
    }

    fn name(&mut self) -> &'a str {
        let end = match self.rest.chars().next() {
            Some('@' | '*' | '#' | '?' | '-' | '$' | '!') => Some(1),
            Some('0'..='9') => self.rest.find(|c: char| !c.is_ascii_digit()),
            _ => self.rest.find(|c: char| !c.is_alphanumeric() && c != '_'),
        };
        let (name, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        name
    }

    /// Expands what follows a `$`.
    fn variable(&mut self) -> Result<String, String> {
        let written = self.rest;
        let braced = self.eat('{');
        let name = match self.name() {
            "" if braced => return Err("syntax error: bad substitution".into()),
            "" => return Ok("$".into()),
            name => name,
        };
        let declared = self.with.variables.get(name);
        if declared.is_none() {
            self.undeclared.insert(name.into());
        }
        let value = declared.and_then(Option::as_deref);
        self.with.budget.spend(value.map_or(0, str::len))?;
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(format!("variables are nested more than {MAX_DEPTH} deep"));
        }
        let out = if !braced || self.eat('}') {
            value.unwrap_or_default().into()
        } else {
            self.modified(name, value)?
        };
        self.depth -= 1;
        if self.mode == Mode::Shown && value.is_none() {
            return Ok(format!("${}", &written[..written.len() - self.rest.len()]));
        }
        Ok(out)
    }

    /// Expands what follows `${name`.
    fn modified(&mut self, name: &str, value: Option<&str>) -> Result<String, String> {
        let colon = if self.eat(':') { ":" } else { "" };
        let set = value.filter(|value| colon.is_empty() || !value.is_empty());
        match self.next().ok_or("syntax error: missing '}'")? {
            sign @ ('-' | '+' | '?') => match (sign, set, self.until(Some('}'), false)?) {
                ('-', None, word) | ('+', Some(_), word) => Ok(word),
                ('?', None, word) if !word.is_empty() => Err(format!("{name}: {word}")),
                ('?', None, _) => Err(format!(
                    "{name}: is not allowed to be {}",
                    value.map_or("unset", |_| "empty")
                )),
                _ => Ok(set.unwrap_or_default().into()),
            },
            sign @ ('#' | '%' | '/') if colon.is_empty() => {
                let (twice, value) = (self.eat(sign), value.unwrap_or_default());
                let pattern = self.until(Some(if sign == '/' { '/' } else { '}' }), true)?;
                let with = if sign == '/' {
                    self.until(Some('}'), true)?
                } else {
                    String::new()
                };
                self.with.budget.spend(
                    (value.len() + size_of::<Glob>()).saturating_mul(pattern.len() + with.len()),
                )?;
                let glob = Glob::new(&pattern);
                Ok(match sign {
                    '#' => glob.trim_start(value, twice),
                    '%' => glob.trim_end(value, twice),
                    _ => glob.replace(value, &with, twice),
                })
            }
            other => Err(format!(
                "unsupported modifier ({colon}{other}) in substitution: the supported modifiers are - + ? :- :+ :? # ## % %% / //"
            )),
        }
    }
}
