//! Variables in Dockerfile instructions: `$A`, `${A}`, `${A:-otherwise}`, `${A:+instead}`.

/// How the text is processed after expansion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Then {
    /// It is split into words, and each value must stay within one word.
    Words,
    Whole,
}

/// Substitutes the values of `env` (`NAME=value`). Single quotes and a backslash keep a `$` literal.
pub(super) fn expand(text: &str, env: &[String], then: Then) -> Result<String, String> {
    let mut out = String::new();
    let (mut chars, mut quote) = (text.chars(), None);
    while let Some(c) = chars.next() {
        match c {
            '$' if quote != Some('\'') => {
                let (value, rest) = variable(chars.as_str(), env)?;
                for c in value.chars() {
                    out.extend((then == Then::Words && !c.is_alphanumeric()).then_some('\\'));
                    out.push(c);
                }
                chars = rest.chars();
            }
            '\\' if quote != Some('\'') => {
                let next = chars.next();
                out.extend((next != Some('$')).then_some(c).into_iter().chain(next));
            }
            '\'' | '"' if quote.is_none_or(|open| open == c) => {
                quote = quote.xor(Some(c));
                out.push(c);
            }
            c => out.push(c),
        }
    }
    Ok(out)
}

/// Returns the value of the expression after a `$`, and the remaining text.
fn variable<'a>(text: &'a str, env: &[String]) -> Result<(String, &'a str), String> {
    let named = |text: &'a str| {
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
        text.split_at(end.unwrap_or(text.len()))
    };
    let value = |name: &str| {
        env.iter()
            .rev()
            .find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    };
    let Some(braced) = text.strip_prefix('{') else {
        let (name, rest) = named(text);
        return Ok((
            if name.is_empty() { "$" } else { value(name) }.to_owned(),
            rest,
        ));
    };
    let (inside, rest) = braced.split_once('}').ok_or("missing '}' in a variable")?;
    let (name, modifier) = named(inside);
    let value = match (
        modifier.split_at_checked(2).unwrap_or((modifier, "")),
        value(name).is_empty(),
    ) {
        ((":-", word), true) | ((":+", word), false) => expand(word, env, Then::Whole)?,
        (("" | ":-" | ":+", word), _) if !word.contains("${") => value(name).to_owned(),
        _ => {
            return Err(format!(
                "unsupported substitution ${{{inside}}}: only :- and :+ are supported, without nesting"
            ));
        }
    };
    Ok((value, rest))
}
