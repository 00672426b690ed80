//! Go's `printf`.

use super::functions::{print, text, wrong_count};
use serde_json::Value;

/// The largest width and precision, in characters. No real table is wider.
pub(super) const MAX_WIDTH: usize = 10_000;

/// The verbs of Go's Printf that make sense for JSON: `%s %v %d %q %t %f %x`, with width, `-`, `0` and precision.
pub(super) fn printf(values: &[Value]) -> Result<String, String> {
    let (format, arguments) = values
        .split_first()
        .ok_or_else(|| wrong_count("printf", "at least 1", 0))?;
    let mut arguments = arguments.iter();
    let mut chars = text(format, "printf")?.chars().peekable();
    let mut out = String::new();
    while let Some(c) = chars.next() {
        if c != '%' {
            out.push(c);
            continue;
        }
        let mut options = String::new();
        while let Some(option) =
            chars.next_if(|c| c.is_ascii_digit() || matches!(c, '-' | '.' | '+' | '#'))
        {
            options.push(option);
        }
        match chars.next() {
            Some('%') => out.push('%'),
            None => out.push_str("%!(NOVERB)"),
            Some(verb) => match arguments.next() {
                Some(value) => out.push_str(&verb_text(verb, &options, value)),
                None => out.push_str(&format!("%!{verb}(MISSING)")),
            },
        }
    }
    Ok(out)
}

fn verb_text(verb: char, options: &str, value: &Value) -> String {
    let (width, precision) = options.split_once('.').unwrap_or((options, ""));
    let left = width.contains('-');
    let zeros = width.starts_with('0') && !left;
    let width: usize = width.trim_matches(['-', '+', '#']).parse().unwrap_or(0);
    let precision: Option<usize> = precision.parse().ok();
    let shown = match (verb, value) {
        ('q', value) => format!("{:?}", print(value)),
        ('f', Value::Number(number)) => format!(
            "{:.*}",
            precision.unwrap_or(6).min(MAX_WIDTH),
            number.as_f64().unwrap_or(0.0)
        ),
        ('x', Value::Number(number)) => number
            .as_i64()
            .map_or_else(|| number.to_string(), |number| format!("{number:x}")),
        ('d', Value::Number(_)) | ('t', Value::Bool(_)) | ('s' | 'v', _) => match precision {
            Some(precision) if verb == 's' => ellipsis_free(&print(value), precision),
            _ => print(value),
        },
        (verb, value) => format!("%!{verb}({})", print(value)),
    };
    let missing = width.min(MAX_WIDTH).saturating_sub(shown.chars().count());
    match (left, zeros) {
        (true, _) => shown + &" ".repeat(missing),
        (false, true) => "0".repeat(missing) + &shown,
        (false, false) => " ".repeat(missing) + &shown,
    }
}

fn ellipsis_free(text: &str, width: usize) -> String {
    text.chars().take(width).collect()
}
