//! Built-in template functions and value formatting.

use super::Found;
use super::printf::printf;
use serde_json::Value;
use std::cmp::Ordering;

/// The functions that every template has.
pub(super) const NAMES: &[&str] = &[
    "and", "or", "not", "len", "index", "slice", "print", "printf", "println", "eq", "ne", "lt",
    "le", "gt", "ge",
];

/// Describes a value's type for errors, because the value itself may be a secret.
pub(super) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "nil",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "text",
        Value::Array(_) => "a list",
        Value::Object(_) => "a map",
    }
}

/// Go's truthiness: not zero, not empty, not nil.
pub(super) fn truth(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(map) => !map.is_empty(),
    }
}

/// A value as Go's `%v` prints it.
pub fn print(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::Bool(value) => value.to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(list) => format!("[{}]", list.iter().map(print).collect::<Vec<_>>().join(" ")),
        Value::Object(map) => format!(
            "map[{}]",
            map.iter()
                .map(|(key, value)| format!("{key}:{}", print(value)))
                .collect::<Vec<_>>()
                .join(" ")
        ),
    }
}

/// `.Label "key"`: the value of a label, or an empty string if it is not set.
pub(super) fn label(labels: &Value, name: &Value) -> Result<Found, String> {
    let key = name.as_str().ok_or("Label requires a label name")?;
    Ok(match labels {
        Value::Object(map) => map.get(key).cloned().unwrap_or_else(|| "".into()).into(),
        heading => heading.clone().into(),
    })
}

pub(super) fn call(name: &str, arguments: Vec<Found>) -> Result<Found, String> {
    let values: Vec<Value> = arguments.iter().map(|found| found.value.clone()).collect();
    let texts = || values.iter().map(print).collect::<Vec<_>>();
    let value: Value = match name {
        "and" => return pick(arguments, name, false),
        "or" => return pick(arguments, name, true),
        "not" => (!truth(one(&values, name)?)).into(),
        "eq" => equal(&values)?.into(),
        "ne" => (!equal(&values)?).into(),
        "lt" => (compare(&values, name)? == Ordering::Less).into(),
        "le" => (compare(&values, name)? != Ordering::Greater).into(),
        "gt" => (compare(&values, name)? == Ordering::Greater).into(),
        "ge" => (compare(&values, name)? != Ordering::Less).into(),
        "len" => length(one(&values, name)?)?.into(),
        "index" => return index(&values),
        "slice" => slice(&values)?,
        "print" => texts().concat().into(),
        "println" => format!("{}\n", texts().join(" ")).into(),
        "printf" => printf(&values)?.into(),
        _ => return Err(format!("function {name:?} not defined")),
    };
    Ok(value.into())
}

pub(super) fn wrong_count(name: &str, want: &str, got: usize) -> String {
    format!("wrong number of args for {name}: want {want} got {got}")
}

pub(super) fn one<'a>(values: &'a [Value], name: &str) -> Result<&'a Value, String> {
    match values {
        [value] => Ok(value),
        _ => Err(wrong_count(name, "1", values.len())),
    }
}

pub(super) fn text<'a>(value: &'a Value, name: &str) -> Result<&'a str, String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Null => Ok(""),
        other => Err(format!(
            "wrong type for {name}: expected text, got {}",
            kind(other)
        )),
    }
}

fn pick(arguments: Vec<Found>, name: &str, wanted: bool) -> Result<Found, String> {
    let count = arguments.len();
    let mut last = None;
    for found in arguments {
        if truth(&found.value) == wanted {
            return Ok(found);
        }
        last = Some(found);
    }
    last.ok_or_else(|| wrong_count(name, "at least 1", count))
}

fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        // A field that the daemon omitted stands for an empty string or zero, and users compare it with those.
        (Value::Null, other) | (other, Value::Null) => !truth(other),
        (a, b) => a == b,
    }
}

fn equal(values: &[Value]) -> Result<bool, String> {
    match values {
        [first, others @ ..] if !others.is_empty() => {
            Ok(others.iter().any(|other| same(first, other)))
        }
        _ => Err("missing argument for comparison".to_owned()),
    }
}

fn compare(values: &[Value], name: &str) -> Result<Ordering, String> {
    match values {
        [Value::Number(a), Value::Number(b)] => Ok(a
            .as_f64()
            .partial_cmp(&b.as_f64())
            .unwrap_or(Ordering::Equal)),
        [Value::String(a), Value::String(b)] => Ok(a.cmp(b)),
        [_, _] => Err(format!("incompatible types for comparison in {name}")),
        _ => Err(wrong_count(name, "2", values.len())),
    }
}

fn length(value: &Value) -> Result<usize, String> {
    match value {
        Value::String(text) => Ok(text.len()),
        Value::Array(list) => Ok(list.len()),
        Value::Object(map) => Ok(map.len()),
        Value::Null => Ok(0),
        other => Err(format!("len of {}", kind(other))),
    }
}

fn index(values: &[Value]) -> Result<Found, String> {
    let (first, keys) = values
        .split_first()
        .ok_or_else(|| wrong_count("index", "at least 1", 0))?;
    let mut current: Found = first.clone().into();
    for key in keys {
        current = match (&current.value, key) {
            (Value::Object(map), Value::String(key)) => {
                map.get(key).cloned().unwrap_or_else(|| "".into()).into()
            }
            (Value::Array(list), Value::Number(number)) => {
                let at = number.as_u64().and_then(|at| usize::try_from(at).ok());
                at.and_then(|at| list.get(at))
                    .cloned()
                    .ok_or_else(|| format!("index out of range: {number}"))?
                    .into()
            }
            // A nil map is an empty one.
            (Value::Null, Value::String(_)) => Value::from("").into(),
            (Value::Null, _) => return Err("index of nil".to_owned()),
            (value, key) => {
                return Err(format!("can't index {} with {}", kind(value), kind(key)));
            }
        };
    }
    Ok(current)
}

fn slice(values: &[Value]) -> Result<Value, String> {
    let (first, bounds) = values
        .split_first()
        .ok_or_else(|| wrong_count("slice", "at least 1", 0))?;
    let bound = |at: usize, default: usize| {
        bounds.get(at).map_or(Some(default), |value| {
            value.as_u64().and_then(|at| usize::try_from(at).ok())
        })
    };
    let range = |len: usize| match (bound(0, 0), bound(1, len)) {
        (Some(from), Some(to)) if from <= to && to <= len => Ok(from..to),
        _ => Err("index out of range in slice".to_owned()),
    };
    match first {
        Value::String(text) => text
            .get(range(text.len())?)
            .map(Into::into)
            .ok_or_else(|| "slice splits a multi-byte character".to_owned()),
        Value::Array(list) => Ok(Value::Array(list[range(list.len())?].to_vec())),
        other => Err(format!("slice of {}", kind(other))),
    }
}
