//! Prints a tree as text that YAML 1.1 and 1.2 parsers read identically.

use super::Value;

pub(crate) fn print(value: &Value) -> String {
    let mut out = String::new();
    block(value, 0, &mut out);
    out
}

/// Prints a value as a block. The caller has already indented the first line.
fn block(value: &Value, indent: usize, out: &mut String) {
    let margin = |at: usize| " ".repeat(if at == 0 { 0 } else { indent });
    let line = match value {
        Value::Null => "null".to_owned(),
        Value::Bare(text) if text.parse::<f64>().is_ok() || text.parse::<bool>().is_ok() => {
            text.clone()
        }
        Value::Bare(text) | Value::Text(text) => scalar(text),
        Value::List(items) if items.is_empty() => "[]".to_owned(),
        Value::Map(entries) if entries.is_empty() => "{}".to_owned(),
        Value::List(items) => {
            for (at, item) in items.iter().enumerate() {
                out.extend([&margin(at), "- "]);
                block(&item.value, indent + 2, out);
            }
            return;
        }
        Value::Map(entries) => {
            for (at, (key, node)) in entries.iter().enumerate() {
                out.extend([&margin(at), &scalar(key), ":"]);
                match node.items().is_empty() && node.entries().is_empty() {
                    true => out.push(' '),
                    false => out.extend(["\n", &" ".repeat(indent + 2)]),
                }
                block(&node.value, indent + 2, out);
            }
            return;
        }
    };
    out.extend([&line, "\n"]);
}

fn scalar(text: &str) -> String {
    if is_only_text(text) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(c.escape_default()),
            _ if c.is_control() || "\u{2028}\u{2029}\u{feff}\u{fffe}\u{ffff}".contains(c) => {
                quoted += &format!("\\u{:04x}", u32::from(c));
            }
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}

/// Whether `text` is still parsed as a string without quotes.
fn is_only_text(text: &str) -> bool {
    const WORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    let begins_well = match text.trim_start_matches('-').as_bytes() {
        [b'0'..=b'9', ..] => text.contains(['/', 's']) || text.matches('.').count() > 1,
        [b'a'..=b'z' | b'A'..=b'Z' | b'/' | b'$', ..] | [b'.', b'/', ..] => true,
        _ => false,
    };
    begins_well
        && text.chars().all(|c| c.is_ascii_graphic() || c == ' ')
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" #")
        && !WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}
