//! One instruction: its flags and arguments.

use super::words::{self, heredoc, json, shell_words};
use super::{Body, Command, Flags, Header, Health, Heredoc, INSTRUCTIONS, Pairs};
use crate::report::did_you_mean;
use crate::values::boolean;

/// Flags that need no value.
const SWITCHES: [&str; 4] = ["keep-git-dir", "link", "parents", "unpack"];
/// Flags that may be repeated.
const REPEATED: [&str; 3] = ["device", "exclude", "mount"];

pub(super) fn parse(line: &str, escape: char) -> Result<(Flags, Body, Vec<Heredoc>), String> {
    let (written, rest) = words::first(line);
    let known = INSTRUCTIONS
        .into_iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(written));
    let (name, allowed) = known.ok_or_else(|| unknown(written, escape))?;
    let (flags, rest) = flags(rest, allowed, escape)?;
    if rest.is_empty() {
        match name {
            "USER" | "WORKDIR" | "STOPSIGNAL" | "MAINTAINER" => {
                return Err(format!("{name} requires exactly one argument"));
            }
            "FROM" | "COPY" | "ADD" | "RUN" | "CMD" | "ENTRYPOINT" => {}
            _ => return Err(format!("{name} requires at least one argument")),
        }
    }
    let heredocs = match name {
        "RUN" | "COPY" | "ADD" if json(rest)?.is_none() => shell_words(rest)
            .iter()
            .filter_map(|word| heredoc(word))
            .collect(),
        "ONBUILD" => {
            check_trigger(words::first(rest).0)?;
            parse(rest, escape)?.2
        }
        _ => Vec::new(),
    };
    let list = || json(rest).map(|list| list.unwrap_or_else(|| words::plain(rest)));
    let body = match name {
        "FROM" => Body::From(header(rest)?),
        "RUN" => Body::Run(command(rest)?),
        "CMD" => Body::Cmd(command(rest)?),
        "ENTRYPOINT" => Body::Entrypoint(command(rest)?),
        "COPY" | "ADD" if heredocs.is_empty() => copy(name, list()?)?,
        "COPY" | "ADD" => copy(name, shell_words(rest))?,
        "ARG" => Body::Arg(
            words::quoted(rest, escape)
                .into_iter()
                .map(arg)
                .collect::<Result<_, _>>()?,
        ),
        "ENV" => Body::Env(pairs(name, rest, escape)?),
        "LABEL" => Body::Label(pairs(name, rest, escape)?),
        "HEALTHCHECK" => Body::Healthcheck(Health::parse(&flags, rest)?),
        "EXPOSE" => Body::Expose(words::plain(rest)),
        "VOLUME" => Body::Volume(list()?),
        "SHELL" => Body::Shell(json(rest)?.filter(|words| !words.is_empty()).ok_or(
            r#"SHELL requires the arguments to be in JSON form, like ["/bin/bash", "-c"]"#,
        )?),
        "WORKDIR" => Body::Workdir(rest.into()),
        "USER" => Body::User(rest.into()),
        "STOPSIGNAL" => Body::StopSignal(rest.into()),
        "MAINTAINER" => Body::Maintainer(rest.into()),
        _ => Body::Onbuild(rest.into()),
    };
    Ok((flags, body, heredocs))
}

fn unknown(word: &str, escape: char) -> String {
    let mut hint = did_you_mean(word, "", INSTRUCTIONS.map(|(name, _)| name));
    if let Some(odd) = word.chars().find(|c| !c.is_ascii_graphic()) {
        hint = format!(
            " (it has the character U+{:04X}: retype it)",
            u32::from(odd)
        );
    } else if hint.is_empty() {
        hint = format!(" (if it belongs to the line before, end that one with {escape})");
    }
    format!("unknown instruction: {word}{hint}")
}

pub(super) fn check_trigger(keyword: &str) -> Result<(), String> {
    match keyword.to_ascii_uppercase().as_str() {
        "ONBUILD" => Err("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed".into()),
        name @ ("FROM" | "MAINTAINER") => {
            Err(format!("{name} isn't allowed as an ONBUILD trigger"))
        }
        _ => Ok(()),
    }
}

fn flags<'a>(
    mut text: &'a str,
    allowed: &[&'static str],
    escape: char,
) -> Result<(Flags, &'a str), String> {
    let mut flags = Flags::default();
    while let Some(flag) = text.strip_prefix("--") {
        let (_, word, rest) = words::first_quoted(flag, escape);
        text = rest;
        if word.is_empty() {
            break;
        }
        let (name, value) = word
            .split_once('=')
            .map_or((word.as_str(), None), |(name, value)| (name, Some(value)));
        let Some(&name) = allowed.iter().find(|known| **known == name) else {
            return Err(format!(
                "unknown flag: --{name}{}",
                did_you_mean(name, "--", allowed)
            ));
        };
        if !REPEATED.contains(&name) && flags.all(name).next().is_some() {
            return Err(format!("duplicate flag specified: --{name}"));
        }
        let value = match (SWITCHES.contains(&name), value) {
            (true, None) => "true",
            (true, Some(value)) if boolean(value).is_none() => {
                return Err(format!(
                    "expecting boolean value for flag --{name}, not: {value}"
                ));
            }
            (false, None) => {
                return Err(format!(
                    "missing a value on flag: --{name}: write --{name}=VALUE"
                ));
            }
            (_, Some(value)) => value,
        };
        flags.0.push((name, value.into()));
    }
    Ok((flags, text))
}

fn header(text: &str) -> Result<Header, String> {
    match &words::plain(text)[..] {
        [image] => Ok(Header { image: image.clone(), alias: None }),
        [image, word, name] if word.eq_ignore_ascii_case("as") => {
            if !name.starts_with(|c: char| c.is_ascii_alphabetic()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
                return Err(format!("invalid name for build stage: {name:?}, name can't start with a number or contain symbols"));
            }
            Ok(Header { image: image.clone(), alias: Some((word.clone(), name.clone())) })
        }
        _ => Err("FROM requires either one or three arguments: write FROM IMAGE [AS NAME], and a comment on a line of its own".into()),
    }
}

pub(super) fn command(text: &str) -> Result<Command, String> {
    Ok(json(text)?.map_or_else(|| Command::Shell(text.into()), Command::Exec))
}

fn copy(name: &str, mut sources: Vec<String>) -> Result<Body, String> {
    match sources.pop() {
        Some(dest) if heredoc(&dest).is_some() => {
            Err(format!("{name} cannot accept a heredoc as a destination"))
        }
        Some(dest) if !sources.is_empty() => Ok(Body::Copy {
            add: name == "ADD",
            sources,
            dest,
        }),
        _ => Err(format!(
            "{name} requires at least two arguments, but only one was provided. Destination could not be determined"
        )),
    }
}

fn arg(word: &str) -> Result<(String, Option<String>), String> {
    match word.split_once('=') {
        Some(("", _)) => Err("ARG names can not be blank: remove the space before =".into()),
        Some((name, value)) => Ok((name.into(), Some(value.into()))),
        None => Ok((word.into(), None)),
    }
}

pub(super) fn pairs(name: &str, text: &str, escape: char) -> Result<Pairs, String> {
    let (first, _, rest) = words::first_quoted(text, escape);
    if !first.contains('=') {
        if rest.is_empty() {
            return Err(format!(
                "{name} must have two arguments: write {name} name=value"
            ));
        }
        return Ok(Pairs {
            pairs: vec![(first.into(), rest.into())],
            legacy: true,
        });
    }
    let pair = |word: &str| match word.split_once('=') {
        Some(("", _)) => Err(format!("{name} names can not be blank")),
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(format!(
            "Syntax error - can't find = in {word:?}. Must be of the form: name=value"
        )),
    };
    Ok(Pairs {
        pairs: words::quoted(text, escape)
            .into_iter()
            .map(pair)
            .collect::<Result<_, _>>()?,
        legacy: false,
    })
}
