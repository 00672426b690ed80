//! Variable interpolation: `$V`, `${V}`, `${V:-default}` and related forms.

use crate::Warning;
use crate::yaml::SourceLocation;

/// The nesting limit of defaults, which are parsed recursively.
const MAX_DEPTH: usize = 32;
/// The bytes that variables may add to one value, since each `.env` line can double the last. No config may be larger.
const MAX_ADDED: usize = 1 << 20;

/// The bytes that variables may add to all values of a project together.
const MAX_TOTAL: usize = 64 << 20;

/// The bytes that variables have added to a project's values.
#[derive(Default)]
pub(crate) struct Growth(usize);

impl Growth {
    /// Counts a text that has become `value`.
    pub(crate) fn add(&mut self, text: &str, value: &str) -> Result<(), String> {
        self.0 += value.len().saturating_sub(text.len());
        match self.0 <= MAX_TOTAL {
            true => Ok(()),
            false => Err(format!(
                "variables add more than {} MiB to the project's values",
                MAX_TOTAL >> 20
            )),
        }
    }
}

/// Why a text cannot be expanded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ExpandError {
    pub(crate) why: String,
    /// Whether the text has asked for the failure, with `${NAME:?}`.
    pub(crate) is_required: bool,
}

impl From<String> for ExpandError {
    fn from(why: String) -> ExpandError {
        let is_required = false;
        ExpandError { why, is_required }
    }
}

/// How a file uses a variable.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Variable {
    /// Its name.
    pub name: String,
    /// The value substituted when the variable is not set.
    pub default_value: String,
    /// The value substituted when the variable is set.
    pub presence_value: String,
    /// Whether it must be set.
    pub required: bool,
}

/// Looks up the value of a variable.
pub(crate) type LookUp<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Default)]
struct VariableReference<'a> {
    name: &'a str,
    /// With a colon, an empty variable counts as not set.
    has_colon: bool,
    operator: Option<char>,
    argument: &'a str,
}

/// Consumes and returns the text up to the next variable, and that variable.
fn next<'a>(
    rest: &mut &'a str,
    depth: usize,
) -> Result<(&'a str, Option<VariableReference<'a>>), String> {
    if depth > MAX_DEPTH {
        return Err(format!(
            "variables are nested deeper than {MAX_DEPTH} levels"
        ));
    }
    let all = std::mem::take(rest);
    let Some((before, after)) = all.split_once('$') else {
        return Ok((all, None));
    };
    let Some(braced) = after.strip_prefix('{') else {
        let (name, tail) = name(after);
        if name.is_empty() {
            *rest = after.strip_prefix('$').unwrap_or(after);
            return Ok((&all[..=before.len()], None));
        }
        *rest = tail;
        return Ok((
            before,
            Some(VariableReference {
                name,
                ..VariableReference::default()
            }),
        ));
    };
    let wrong = || {
        "invalid interpolation format: write ${NAME} or ${NAME:-default}, and $$ for a dollar sign"
            .to_owned()
    };
    let mut open = 1;
    let closes = |c| {
        open += isize::from(c == '{') - isize::from(c == '}');
        open == 0
    };
    let (inside, tail) = braced
        .split_once(closes)
        .or(braced.rsplit_once('}'))
        .ok_or_else(wrong)?;
    *rest = tail;
    let (name, tail) = name(inside);
    let has_colon = tail.starts_with(':');
    let mut argument = tail.strip_prefix(':').unwrap_or(tail).chars();
    let operator = argument.next();
    if name.is_empty() || !(tail.is_empty() || matches!(operator, Some('-' | '+' | '?'))) {
        return Err(wrong());
    }
    Ok((
        before,
        Some(VariableReference {
            name,
            has_colon,
            operator,
            argument: argument.as_str(),
        }),
    ))
}

fn name(text: &str) -> (&str, &str) {
    let is_letter = |&(at, c): &(usize, u8)| {
        c.is_ascii_alphabetic() || c == b'_' || (at > 0 && c.is_ascii_digit())
    };
    text.split_at(text.bytes().enumerate().take_while(is_letter).count())
}

/// Replaces the variables in `text`. Warns once about each variable that is not set.
pub(crate) fn expand(
    text: &str,
    look_up: LookUp,
    location: &SourceLocation,
    warnings: &mut Vec<Warning>,
) -> Result<String, ExpandError> {
    expand_at(text, 0, look_up, &mut |name| {
        let message = format!("The {name:?} variable is not set. Defaulting to a blank string.");
        if !warnings.iter().any(|it| it.message == message) {
            warnings.push(location.warning(message));
        }
    })
}

fn expand_at(
    text: &str,
    depth: usize,
    look_up: LookUp,
    unset: &mut dyn FnMut(&str),
) -> Result<String, ExpandError> {
    let (mut rest, mut out) = (text, String::new());
    while !rest.is_empty() {
        let (before, found) = next(&mut rest, depth)?;
        out += before;
        let Some(VariableReference {
            name,
            has_colon,
            operator,
            argument,
        }) = found
        else {
            continue;
        };
        match (
            operator,
            look_up(name).filter(|it| !(has_colon && it.is_empty())),
        ) {
            (Some('+'), Some(_)) | (Some('-'), None) => {
                out += &expand_at(argument, depth + 1, look_up, unset)?
            }
            (_, Some(value)) => out += &value,
            (Some('?'), None) => {
                let why = expand_at(argument, depth + 1, look_up, unset)?;
                let colon = if why.is_empty() { "" } else { ": " };
                return Err(ExpandError {
                    why: format!("required variable {name} is missing a value{colon}{why}"),
                    is_required: true,
                });
            }
            (Some(_), None) => {}
            (None, None) => unset(name),
        }
        if out.len() > text.len() + MAX_ADDED {
            return Err(format!(
                "variables make the value longer than {} MiB",
                MAX_ADDED >> 20
            )
            .into());
        }
    }
    Ok(out)
}

/// The variables that a text references.
pub(crate) fn variables(text: &str) -> Result<Vec<Variable>, String> {
    let (mut open, mut all) = (vec![(text, 0)], Vec::new());
    while let Some((mut rest, depth)) = open.pop() {
        while !rest.is_empty() {
            let Some(found) = next(&mut rest, depth)?.1 else {
                continue;
            };
            let after = |sign| {
                if found.operator == Some(sign) {
                    found.argument
                } else {
                    ""
                }
            };
            all.push(Variable {
                name: found.name.to_owned(),
                default_value: after('-').to_owned(),
                presence_value: after('+').to_owned(),
                required: found.operator == Some('?'),
            });
            open.push((found.argument, depth + 1));
        }
    }
    Ok(all)
}
