//! The template functions that Docker adds for `--format` and log tags.

use super::Budget;
use super::functions::{kind, one, print, text, wrong_count};
use serde_json::Value;

/// The function names.
pub const FUNCTIONS: &[&str] = &[
    "json", "join", "upper", "lower", "title", "split", "pad", "truncate",
];

/// Expands a template that may use these functions.
pub fn expand(text: &str, dot: &Value, budget: &Budget) -> Result<String, String> {
    super::expand(text, FUNCTIONS, dot, &call, budget)
}

/// Calls a function by name.
pub fn call(name: &str, values: &[Value]) -> Result<Value, String> {
    Ok(match name {
        "pad" => pad(values)?.into(),
        "json" => serde_json::to_string(one(values, name)?)
            .map_err(|err| err.to_string())?
            .into(),
        "upper" => text(one(values, name)?, name)?.to_uppercase().into(),
        "lower" => text(one(values, name)?, name)?.to_lowercase().into(),
        "title" => title(text(one(values, name)?, name)?).into(),
        "join" => join(values)?.into(),
        "split" => split(values)?,
        "truncate" => truncate(values)?.into(),
        _ => return Err(format!("function {name:?} not defined")),
    })
}

fn title(text: &str) -> String {
    let mut start = true;
    text.chars()
        .map(|c| {
            let shown = if start {
                c.to_uppercase().next().unwrap_or(c)
            } else {
                c
            };
            start = !c.is_alphanumeric();
            shown
        })
        .collect()
}

fn join(values: &[Value]) -> Result<String, String> {
    let [list, separator] = values else {
        return Err(wrong_count("join", "2", values.len()));
    };
    let separator = text(separator, "join")?;
    match list {
        Value::Array(list) => Ok(list.iter().map(print).collect::<Vec<_>>().join(separator)),
        Value::Null => Ok(String::new()),
        other => Err(format!(
            "wrong type for join: expected a list, got {}",
            kind(other)
        )),
    }
}

fn split(values: &[Value]) -> Result<Value, String> {
    let [whole, separator] = values else {
        return Err(wrong_count("split", "2", values.len()));
    };
    let (whole, separator) = (text(whole, "split")?, text(separator, "split")?);
    Ok(if separator.is_empty() {
        whole.chars().map(|c| Value::from(c.to_string())).collect()
    } else {
        whole.split(separator).map(Value::from).collect()
    })
}

fn count(value: &Value, name: &str) -> Result<usize, String> {
    value
        .as_u64()
        .and_then(|count| u16::try_from(count).ok())
        .map(usize::from)
        .ok_or_else(|| {
            format!(
                "wrong type for {name}: expected a number, got {}",
                kind(value)
            )
        })
}

fn truncate(values: &[Value]) -> Result<String, String> {
    let [whole, length] = values else {
        return Err(wrong_count("truncate", "2", values.len()));
    };
    Ok(text(whole, "truncate")?
        .chars()
        .take(count(length, "truncate")?)
        .collect())
}

fn pad(values: &[Value]) -> Result<String, String> {
    let [whole, before, after] = values else {
        return Err(wrong_count("pad", "3", values.len()));
    };
    let whole = text(whole, "pad")?;
    if whole.is_empty() {
        return Ok(String::new());
    }
    Ok(format!(
        "{}{whole}{}",
        " ".repeat(count(before, "pad")?),
        " ".repeat(count(after, "pad")?)
    ))
}
