//! Global build arguments: those before the first FROM, and those that need no ARG.

use std::collections::{BTreeMap, BTreeSet};

use super::{Build, Outline};
use crate::Error;
use crate::expand::{Mode, Variables};
use crate::syntax::Body;

const PROXIES: [&str; 5] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "FTP_PROXY",
    "NO_PROXY",
    "ALL_PROXY",
];
const EPOCH: &str = "SOURCE_DATE_EPOCH";
/// The Unix time at the end of the year 9999, the latest that an image's configuration can represent.
const MAX_EPOCH: i64 = 253_402_300_799;

fn is_proxy(name: &str) -> bool {
    PROXIES.iter().any(|proxy| proxy.eq_ignore_ascii_case(name))
}

/// Returns the variables that FROM sees, with the `given` values applied.
pub(super) fn variables(
    build: &Build,
    target: &str,
    given: &BTreeMap<String, String>,
) -> Result<Variables, Error> {
    let mut all = Variables::new();
    let mut predefine = |name: String, value: &str| {
        let value = given.get(&name).map_or(value, String::as_str).to_owned();
        all.insert(name, Some(value));
    };
    predefine("TARGETSTAGE".into(), target);
    for (side, platform) in [
        ("BUILD", &build.options.build_platform),
        ("TARGET", build.platform()),
    ] {
        predefine(format!("{side}PLATFORM"), &platform.to_string());
        predefine(format!("{side}OS"), &platform.os);
        predefine(format!("{side}OSVERSION"), "");
        predefine(format!("{side}ARCH"), &platform.architecture);
        predefine(format!("{side}VARIANT"), &platform.variant);
    }
    for at in &build.file.instructions {
        let Body::Arg(args) = &at.body else { break };
        for (name, default) in args {
            let value = match (given.get(name), default) {
                (Some(value), _) => Some(value.clone()),
                (None, Some(text)) => Some(
                    build
                        .expander(&all)
                        .expand(text, Mode::Word)
                        .map_err(|why| at.lines.error(why))?
                        .0,
                ),
                (None, None) => all.remove(name).flatten(),
            };
            all.insert(name.clone(), value);
        }
    }
    Ok(all)
}

/// The proxy variables in both upper and lower case.
pub(super) fn proxy_env(build: &Build) -> Vec<String> {
    let given = build
        .options
        .build_args
        .iter()
        .filter(|(name, value)| is_proxy(name) && !value.is_empty());
    let both: BTreeMap<_, _> = given
        .flat_map(|(name, value)| [(name.to_uppercase(), value), (name.to_lowercase(), value)])
        .collect();
    both.iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

pub(super) fn epoch(build: &Build, globals: &Variables) -> Result<Option<i64>, Error> {
    match build
        .special(EPOCH)
        .or_else(|| globals.get(EPOCH)?.as_deref())
    {
        None | Some("") => Ok(None),
        Some(text) => match text.parse() {
            Ok(seconds @ 0..=MAX_EPOCH) => Ok(Some(seconds)),
            _ => Err(Error::new(format!(
                "invalid {EPOCH}: {text}: give seconds since 1970, as `git log -1 --format=%ct` prints them"
            ))),
        },
    }
}

pub(super) fn unconsumed(outline: &Outline) -> Vec<String> {
    let mut declared: BTreeSet<_> = outline.globals.keys().collect();
    for at in outline.stages.iter().flat_map(|stage| stage.instructions()) {
        if let Body::Arg(args) = &at.body {
            declared.extend(args.iter().map(|(name, _)| name));
        }
    }
    let known = |name: &String| {
        declared.contains(name) || is_proxy(name) || name == EPOCH || name.starts_with("BUILDKIT_")
    };
    outline
        .build
        .options
        .build_args
        .keys()
        .filter(|name| !known(name))
        .cloned()
        .collect()
}
