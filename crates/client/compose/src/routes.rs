//! The parts of a route's label that clients read or replace. The daemon parses and checks the whole text.

use crate::Texts;
use api_types::routing::route_name;

/// The options that name a secret.
const SECRET_OPTIONS: [&str; 2] = ["auth", "cert"];

/// The labels that set routes, each as its key and its text.
pub fn of(labels: &Texts) -> impl Iterator<Item = (&String, &String)> {
    labels.iter().filter(|it| route_name(it.0).is_some())
}

/// The URL and the options, each with its CSV quotes, so that joining them with commas gives the text again.
pub fn fields(text: &str) -> Vec<&str> {
    let (mut fields, mut start, mut is_quoted) = (Vec::new(), 0, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            // Only a field that begins with a quote is quoted.
            b'"' if text[start..].trim_start().starts_with('"') => is_quoted = !is_quoted,
            b',' if !is_quoted => {
                fields.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    fields.push(&text[start..]);
    fields
}

/// The value of a field, if it is the option `name`.
pub fn option<'a>(field: &'a str, name: &str) -> Option<&'a str> {
    let (key, value) = field.trim().trim_matches('"').split_once('=')?;
    key.eq_ignore_ascii_case(name).then_some(value)
}

/// The host and the path, which only one route can have. `text` may also be a URL alone, with or without a scheme.
pub fn key(text: &str) -> String {
    let url = fields(text)[0].trim().trim_matches('"');
    let rest = url.split_once("://").map_or(url, |it| it.1);
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    host.trim_end_matches('.').to_ascii_lowercase() + path.trim_end_matches('/')
}

/// The option and the secret, if the field names one.
fn secret(field: &str) -> Option<(&'static str, &str)> {
    let mut options = SECRET_OPTIONS.into_iter();
    options.find_map(|name| Some((name, option(field, name)?)))
}

/// The names of the secrets that the routes among `labels` use.
pub fn secrets(labels: &Texts) -> impl Iterator<Item = &str> {
    let fields = of(labels).flat_map(|it| fields(it.1));
    fields.filter_map(|it| Some(secret(it)?.1))
}

/// Replaces the name of each secret of the routes among `labels`. `None` removes the option.
pub fn rename_secrets(labels: &mut Texts, rename: impl Fn(&str) -> Option<String>) {
    for (_, text) in labels.iter_mut().filter(|it| route_name(it.0).is_some()) {
        let renamed = fields(text).into_iter().filter_map(|it| match secret(it) {
            Some((option, name)) => Some(format!("{option}={}", rename(name)?)),
            None => Some(it.to_owned()),
        });
        *text = Vec::from_iter(renamed).join(",");
    }
}
