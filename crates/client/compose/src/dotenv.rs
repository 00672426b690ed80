//! `.env`, `env_file` and `label_file`. Messages never quote a line of these files, because it may be a secret.

use crate::interpolate::{ExpandError, Growth, LookUp, expand};
use crate::yaml::SourceLocation;
use crate::{Error, Texts, Warning};

/// The warning about an empty value of a variable that the client has.
pub(crate) const STAYS_EMPTY: &str = "it stays empty, where Docker's stacks take the value from the client's environment: name it without a value for that";
const INTERPRETED: &str = "quotes, $, comments or spaces in its value are interpreted, where Docker's stacks take it as it is written: set `format: raw` in env_file for that";
const USES_UNSET: &str = "its value uses a variable that is not set: write $$ for a dollar sign";
const REQUIRES_UNSET: &str =
    "its value requires a variable that is empty or not set: set it, or write $$ for a dollar sign";

/// What Docker would do with a file.
#[derive(Clone, Copy)]
pub(crate) enum Dialect<'a> {
    /// It reads it the same way.
    Compose,
    /// The `env_file` of a stack: it takes values as they are written, and empty ones from these variables.
    StackEnvFile(&'a Texts),
    /// The `.env` beside a stack: it does not read it.
    StackDefaults,
    /// A file that is named to supply the variables of a stack: it has no such option.
    StackVariables,
}

/// Reads variable files. Later files override earlier ones.
pub(crate) struct Reader<'a> {
    /// A lookup that takes precedence over the files.
    pub(crate) outer: LookUp<'a>,
    pub(crate) warnings: &'a mut Vec<Warning>,
    pub(crate) growth: &'a mut Growth,
    pub(crate) values: Texts,
    /// The variables that the last file has set.
    pub(crate) names: std::collections::BTreeSet<String>,
    pub(crate) dialect: Dialect<'a>,
}

/// The variables of a file by itself, as Compose reads them without an environment.
pub fn variables_of(file: &str, text: &str) -> Result<(Texts, Vec<Warning>), Error> {
    let mut warnings = Vec::new();
    let mut reader = Reader {
        outer: &|_| None,
        warnings: &mut warnings,
        growth: &mut Growth::default(),
        values: Texts::new(),
        names: Default::default(),
        dialect: Dialect::StackVariables,
    };
    reader.read(file, text, false)?;
    Ok((reader.values, warnings))
}

/// The name and value of a line in Docker's stacks. `None` if they refuse it or it has no variable.
pub(crate) fn as_written(line: &str) -> Option<(&str, Option<&str>)> {
    let line = line.trim_start();
    let (name, value) = line
        .split_once('=')
        .map_or((line, None), |it| (it.0, Some(it.1)));
    (!name.is_empty() && !name.starts_with('#') && !name.contains([' ', '\t']))
        .then_some((name, value))
}

impl Reader<'_> {
    /// Reads one file. In a raw file, everything after `=` is the value.
    pub(crate) fn read(&mut self, file: &str, text: &str, is_raw: bool) -> Result<(), Error> {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        self.names.clear();
        let mut lines = (1..).zip(text.lines());
        while let Some((number, line)) = lines.next() {
            let line = line.trim_start();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let location = SourceLocation {
                file: file.into(),
                line: number,
            };
            let (mut after, mut unset) = (lines.clone(), Vec::new());
            let more = after.by_ref().map(|it| it.1);
            let (name, value) = match self.entry(line, more, is_raw, &location, &mut unset) {
                Ok((name, value)) => {
                    lines = after;
                    match self.dialect {
                        Dialect::Compose => {
                            unset.retain(|new| {
                                self.warnings.iter().all(|it| it.message != new.message)
                            });
                            self.warnings.append(&mut unset);
                        }
                        // The name of a variable that is not set may be the end of a password.
                        _ => {
                            let why = self
                                .difference(line, name, value.as_deref())
                                .filter(|_| !is_raw);
                            if let Some(why) = why.or(unset.first().map(|_| USES_UNSET)) {
                                self.warn(location.warning(format!("{name}: {why}")));
                            }
                        }
                    }
                    (name, value)
                }
                Err(why) => self.instead(line, &why, &location)?,
            };
            (self.growth.add(line, value.as_deref().unwrap_or_default()))
                .map_err(|why| location.error(why))?;
            self.names.extend(value.is_some().then(|| name.to_owned()));
            self.values
                .extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(())
    }

    /// Reads the variable that starts in `line`. A quoted value may continue in `more`.
    fn entry<'t>(
        &self,
        line: &'t str,
        more: impl Iterator<Item = &'t str>,
        is_raw: bool,
        location: &SourceLocation,
        unset: &mut Vec<Warning>,
    ) -> Result<(&'t str, Option<String>), ExpandError> {
        let line = line
            .strip_prefix("export")
            .filter(|it| it.starts_with([' ', '\t']))
            .unwrap_or(line);
        let parts = line.split_once(|c| c == '=' || (c == ':' && !is_raw));
        let name = parts.map_or(line, |it| it.0).trim();
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_alphanumeric() || "_.-[]/".contains(c))
        {
            return Err(
                "this is not NAME=value: a name may contain only letters, digits and _ . -"
                    .to_owned()
                    .into(),
            );
        }
        let value = match parts {
            None => (self.outer)(name),
            Some((_, value)) if is_raw => Some(value.to_owned()),
            Some((_, value)) => {
                let look_up =
                    |name: &str| (self.outer)(name).or_else(|| self.values.get(name).cloned());
                let value = unquote(value.trim_start(), more)?;
                Some(expand(&value, &look_up, location, unset)?)
            }
        };
        Ok((name, value))
    }

    /// Why Docker's stacks get something else from this line.
    fn difference(&self, line: &str, name: &str, value: Option<&str>) -> Option<&'static str> {
        let Dialect::StackEnvFile(client) = self.dialect else {
            return None;
        };
        match as_written(line)? {
            (same, None) if same == name => None,
            (same, Some("")) if same == name => client
                .get(name)
                .filter(|it| !it.is_empty())
                .map(|_| STAYS_EMPTY),
            written => (written != (name, value)).then_some(INTERPRETED),
        }
    }

    /// The variable of a line that Compose refuses for the reason `why`, if Docker deploys a stack with it.
    fn instead<'t>(
        &mut self,
        line: &'t str,
        ExpandError { why, is_required }: &ExpandError,
        location: &SourceLocation,
    ) -> Result<(&'t str, Option<String>), Error> {
        let written = as_written(line);
        let is_tolerated = match self.dialect {
            Dialect::Compose | Dialect::StackVariables => false,
            Dialect::StackEnvFile(_) => written.is_some(),
            Dialect::StackDefaults => true,
        };
        if *is_required && !matches!(self.dialect, Dialect::Compose) {
            // The variable and the message in `why` may be parts of a password.
            let start = line.split(['=', ':']).next().unwrap_or_default();
            let name = start.split_whitespace().last().unwrap_or_default();
            return Err(location.error(format!("{name}: {REQUIRES_UNSET}")));
        }
        if !is_tolerated {
            return Err(location.error(why));
        }
        let (name, value) = written.unwrap_or_default();
        let what = if value.is_some() {
            "taken as it is written"
        } else {
            "ignored"
        };
        self.warn(location.warning(format!(
            "the line is {what}, because Compose cannot read it: {why}"
        )));
        Ok((name, value.map(str::to_owned)))
    }

    /// Warns once, although several services may read a file.
    fn warn(&mut self, warning: Warning) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

/// Unquotes the value that starts with `first`. Literal dollar signs are escaped as `$$`.
fn unquote<'a>(first: &'a str, mut more: impl Iterator<Item = &'a str>) -> Result<String, String> {
    let mut chars = first.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        return Ok(first
            .split_once(" #")
            .map_or(first, |it| it.0)
            .trim_end()
            .to_owned());
    };
    let mut value = String::new();
    loop {
        match chars.next() {
            None => {
                chars = more.next().ok_or("unterminated quoted value")?.chars();
                value.push('\n');
            }
            Some(c) if c == quote => break,
            Some('$') if quote == '\'' => value += "$$",
            Some('\\') => {
                value += match (quote, chars.clone().next()) {
                    ('\'', Some('\'')) => "'",
                    ('\'', Some('\\')) => "\\\\",
                    ('"', Some('"')) => "\"",
                    ('"', Some('\\')) => "\\",
                    ('"', Some('$')) => "$$",
                    ('"', Some('n')) => "\n",
                    ('"', Some('r')) => "\r",
                    ('"', Some('t')) => "\t",
                    _ => {
                        value.push('\\');
                        continue;
                    }
                };
                chars.next();
            }
            Some(c) => value.push(c),
        }
    }
    match chars.as_str().trim_start().chars().next() {
        None | Some('#') => Ok(value),
        Some(_) => Err(
            "unexpected text after the closing quote: put the whole value in one pair of quotes"
                .to_owned(),
        ),
    }
}
