//! `inspect`: prints objects exactly as the daemon returns them.

use crate::session::Session;
use crate::template::{Missing, Template, unescape};
use bytes::Bytes;
use client::{Error, Result};
use serde_json::Value;

/// Flags of `inspect` commands.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct InspectFormat {
    /// Format the output: 'json', or a Go TEMPLATE such as '{{.Spec.Name}}'
    #[arg(short = 'f', long, value_name = "FORMAT")]
    pub format: Option<String>,
}

/// Prints the object that `fetch` returns for each name: as a JSON array (indented, or on one line with the format
/// `json`), or as one template line per object.
pub async fn inspect(
    session: &mut Session,
    names: &[String],
    format: &InspectFormat,
    fetch: impl AsyncFnMut(&mut Session, &str) -> Result<Bytes>,
) -> Result<()> {
    inspect_pretty(session, names, format, None, fetch).await
}

/// Renders the daemon's response in a human-readable format.
pub type Pretty = fn(&Bytes) -> std::result::Result<String, api_types::DecodeError>;

/// Like [`inspect`], but uses the human-readable format if one is given.
pub async fn inspect_pretty(
    session: &mut Session,
    names: &[String],
    format: &InspectFormat,
    pretty: Option<Pretty>,
    mut fetch: impl AsyncFnMut(&mut Session, &str) -> Result<Bytes>,
) -> Result<()> {
    if pretty.is_some() && format.format.is_some() {
        return Err(Error::usage(
            "--format is incompatible with human friendly format: remove --pretty or --format",
        ));
    }
    let is_compact = format.format.as_deref() == Some("json");
    let template = match format.format.as_deref().filter(|format| !format.is_empty()) {
        None | Some("json") => None,
        Some(text) => Some(Template::parse(&unescape(text))?),
    };
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for name in names {
        match fetch(session, name).await {
            Ok(bytes) => found.push(bytes),
            Err(err @ (Error::Connect { .. } | Error::Permission { .. } | Error::Output(_))) => {
                return Err(err);
            }
            Err(err) => errors.push(err.to_string()),
        }
    }
    let wrong = |err: api_types::DecodeError| Error::Transport(err.to_string());
    match (&template, pretty) {
        (_, Some(pretty)) => {
            for bytes in &found {
                session.console.line(pretty(bytes).map_err(wrong)?)?;
            }
        }
        (None, None) if is_compact => session.console.verbatim(array(&found))?,
        (None, None) => session.console.verbatim(indent_json(&array(&found)))?,
        (Some(template), None) => {
            for bytes in &found {
                let value: Value = api_types::from_json(bytes).map_err(wrong)?;
                session
                    .console
                    .verbatim(template.render(&value, Missing::Empty)?)?;
            }
        }
    }
    for error_text in &errors {
        session.console.line_err(error_text);
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(Error::Silent)
    }
}

/// Joins the daemon's raw responses into a JSON array.
fn array(things: &[Bytes]) -> String {
    let things = things
        .iter()
        .map(|bytes| String::from_utf8_lossy(bytes).trim().to_owned());
    format!("[{}]", things.collect::<Vec<_>>().join(","))
}

/// Indents JSON by four spaces per level without parsing it into a tree, which would sort its keys.
pub fn indent_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len() * 2);
    let mut depth = 0usize;
    let mut chars = json.chars().filter({
        let (mut in_text, mut escaped) = (false, false);
        move |c| {
            let keep = in_text || !c.is_ascii_whitespace();
            match c {
                _ if escaped => escaped = false,
                '\\' if in_text => escaped = true,
                '"' => in_text = !in_text,
                _ => {}
            }
            keep
        }
    });
    let mut chars = std::iter::from_fn(move || chars.next()).peekable();
    let (mut in_text, mut escaped) = (false, false);
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("    ", depth));
    };
    while let Some(c) = chars.next() {
        if in_text {
            out.push(c);
            match c {
                _ if escaped => escaped = false,
                '\\' => escaped = true,
                '"' => in_text = false,
                _ => {}
            }
            continue;
        }
        match c {
            '{' | '[' => {
                out.push(c);
                if let Some(close) = chars.next_if(|next| matches!(next, '}' | ']')) {
                    out.push(close);
                } else {
                    depth += 1;
                    new_line(&mut out, depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                new_line(&mut out, depth);
                out.push(c);
            }
            ',' => {
                out.push(c);
                new_line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            _ => {
                in_text = c == '"';
                out.push(c);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_over_lines() {
        let json = r#"{"b":[1, 2],"a":{},"c":[],"d":{"x, y":"a \" { : [,"},"e":null}"#;
        let expected = "{\n    \"b\": [\n        1,\n        2\n    ],\n    \"a\": {},\n    \"c\": [],\n    \"d\": {\n        \"x, y\": \"a \\\" { : [,\"\n    },\n    \"e\": null\n}";
        assert_eq!(indent_json(json), expected);
        assert_eq!(indent_json(&array(&[])), "[]");
        let both = array(&[Bytes::from("{}\n"), Bytes::from("1")]);
        assert_eq!(both, "[{},1]");
        assert_eq!(indent_json(&both), "[\n    {},\n    1\n]");
    }
}
