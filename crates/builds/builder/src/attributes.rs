//! Parses outputs and caches as clients specify them: a type with attributes.

use std::collections::BTreeMap;

use images::Reference;

use crate::{CacheDestination, CacheSource, CacheTarget, Error, Export, Output, Result};

type Attributes = BTreeMap<String, String>;

/// Attributes that clients add automatically, or that request the default behaviour. Each is listed with the values
/// that have no effect; an empty list means all values.
const WITHOUT_EFFECT: [(&str, &[&str]); 14] = [
    ("dest", &[]),
    ("context", &[]),
    ("load", &[]),
    ("unpack", &[]),
    ("buildinfo-attrs", &[]),
    ("image-manifest", &[]),
    ("prefer-image-digest", &[]),
    ("store", &["true"]),
    ("tar", &["true"]),
    ("platform-split", &["false"]),
    ("push-by-digest", &["false"]),
    ("rewrite-timestamp", &["false"]),
    ("force-compression", &["false"]),
    ("ignore-error", &["false"]),
];

fn refuse_others(what: &str, kind: &str, attributes: &Attributes, known: &[&str]) -> Result<()> {
    for (key, value) in attributes {
        let harmless = |(name, values): &(&str, &[&str])| {
            name == key && (values.is_empty() || values.contains(&value.as_str()))
        };
        if !known.contains(&key.as_str()) && !WITHOUT_EFFECT.iter().any(harmless) {
            return Err(Error::unsupported(format!(
                "{key}={value} is not supported for {what} of type {kind}: leave it out"
            )));
        }
    }
    Ok(())
}

fn required<'a>(attributes: &'a Attributes, key: &str, otherwise: &str) -> Result<&'a String> {
    attributes.get(key).ok_or_else(|| Error::invalid(otherwise))
}

fn switch(attributes: &Attributes, key: &str) -> Result<Option<bool>> {
    match attributes.get(key).map(String::as_str) {
        None => Ok(None),
        Some("" | "true" | "1") => Ok(Some(true)),
        Some("false" | "0") => Ok(Some(false)),
        Some(other) => Err(Error::invalid(format!("{key}={other}: use true or false"))),
    }
}

/// BuildKit's caches in the services of CI and clouds. A file that names them must also build elsewhere.
const CACHES_OF_CI: [&str; 3] = ["gha", "s3", "azblob"];
const NO_REF: &str = "a cache of type registry needs ref=NAME";
const ONLY_OURS: &str =
    "a cache of type local needs `starling build`; with other clients, use type=inline";

fn unknown_cache(kind: &str) -> Error {
    Error::unsupported(format!(
        "a cache of type {kind} is not supported: use inline, registry or local"
    ))
}

impl Output {
    /// Parses what BuildKit calls an exporter.
    pub fn parse(kind: &str, attributes: &Attributes) -> Result<Self> {
        let names = attributes
            .get("name")
            .into_iter()
            .flat_map(|names| names.split(','));
        let names = names
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect();
        let push = switch(attributes, "push")?.unwrap_or(kind == "registry");
        let (output, known): (_, &[&str]) = match kind {
            // For this type the client does the push itself.
            "moby" => (Self::Image { names, push: false }, &["name", "push"]),
            "image" | "registry" => (Self::Image { names, push }, &["name", "push"]),
            "oci" | "docker" => (Self::Archive { names }, &["name"]),
            "local" => (Self::Local, &["name"]),
            "tar" => (Self::Tar, &["name"]),
            "cacheonly" => (Self::CacheOnly, &["name"]),
            _ => {
                return Err(Error::unsupported(format!(
                    "an output of type {kind} is not supported: use image, registry, local, tar, oci, docker or cacheonly"
                )));
            }
        };
        // Our CLI requests a tar when it writes a directory.
        let kind = if kind == "tar" { "tar or local" } else { kind };
        refuse_others("an output", kind, attributes, known)?;
        Ok(output)
    }
}

impl CacheSource {
    /// Parses a `--cache-from` entry. Our client adds `upload=NAME` to entries of type `local`. Other attributes are
    /// ignored, because files often repeat those of `--cache-to`.
    pub fn parse(kind: &str, attributes: &Attributes) -> Result<Self> {
        Ok(match kind {
            "registry" => Self::Image(required(attributes, "ref", NO_REF)?.clone()),
            "local" => match attributes.get("upload") {
                Some(name) => Self::Upload(name.clone()),
                None => Self::Skipped(ONLY_OURS.to_owned()),
            },
            // As in BuildKit, no cache that is only read can fail a build.
            _ => Self::Skipped(unknown_cache(kind).message),
        })
    }
}

impl CacheTarget {
    /// Parses a `--cache-to` entry. Our client adds `output=NUMBER` to entries of type `local`.
    pub fn parse(kind: &str, attributes: &Attributes) -> Result<Self> {
        let destination = match kind {
            "inline" => CacheDestination::Inline,
            "registry" => CacheDestination::Registry(required(attributes, "ref", NO_REF)?.clone()),
            "local" => {
                let number = required(attributes, "output", ONLY_OURS)?.parse();
                CacheDestination::File(number.map_err(|_| Error::invalid(ONLY_OURS))?)
            }
            _ if CACHES_OF_CI.contains(&kind) => {
                return Ok(Self {
                    destination: CacheDestination::Skipped(unknown_cache(kind).message),
                    all_stages: false,
                    ignores_error: false,
                });
            }
            _ => return Err(unknown_cache(kind)),
        };
        let known = ["ref", "output", "mode", "ignore-error"];
        refuse_others("a cache", kind, attributes, &known)?;
        let all_stages = match attributes.get("mode").map(String::as_str) {
            None | Some("min") => false,
            Some("max") => true,
            Some(other) => return Err(Error::invalid(format!("mode={other}: use min or max"))),
        };
        Ok(Self {
            destination,
            all_stages,
            ignores_error: switch(attributes, "ignore-error")?.unwrap_or(false),
        })
    }
}

impl Export {
    /// Rejects invalid names. Call this before the build, so that no work is wasted.
    pub fn check(&self) -> Result<()> {
        for output in &self.outputs {
            match output {
                Output::Image { names, push: true } if names.is_empty() => {
                    return Err(Error::invalid("tag is needed when pushing to registry"));
                }
                Output::Image { names, .. } | Output::Archive { names } => {
                    names.iter().try_for_each(|name| tag(name).map(drop))?;
                }
                Output::Local | Output::Tar | Output::CacheOnly => {}
            }
        }
        for cache in &self.caches {
            if let CacheDestination::Registry(name) = &cache.destination {
                tag(name)?;
            }
        }
        Ok(())
    }
}

/// Parses a name that a build may use as a tag.
pub(crate) fn tag(name: &str) -> Result<Reference> {
    let parsed = Reference::parse_normalized(name)
        .map_err(|error| Error::invalid(format!("invalid tag {name:?}: {error}")))?;
    if parsed.digest().is_some() {
        return Err(Error::invalid("build tag cannot contain a digest"));
    }
    Ok(parsed.or_latest())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind::{Invalid, Unsupported};

    fn attributes(text: &str) -> Attributes {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    fn image(names: &[&str], push: bool) -> Output {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        Output::Image { names, push }
    }

    #[test]
    fn an_output_is_refused_unless_all_its_attributes_are_honoured() {
        for (kind, text, expected) in [
            ("image", "name=a,,b", Ok(image(&["a", "b"], false))),
            ("image", "name=a push=", Ok(image(&["a"], true))),
            ("registry", "name=a", Ok(image(&["a"], true))),
            ("moby", "name=a push=true", Ok(image(&["a"], false))),
            ("local", "dest=out platform-split=false", Ok(Output::Local)),
            ("local", "platform-split=true", Err(Unsupported)),
            ("oci", "push=true", Err(Unsupported)),
            ("image", "push=yes", Err(Invalid)),
            ("zip", "", Err(Unsupported)),
        ] {
            let parsed = Output::parse(kind, &attributes(text));
            assert_eq!(parsed.map_err(|it| it.kind), expected, "{kind} {text}");
        }
    }

    #[test]
    fn a_cache_to_write_is_checked_but_one_to_read_is_skipped() {
        use CacheDestination::{File, Inline, Registry};
        for (kind, text, expected) in [
            ("inline", "", Ok((Inline, false, false))),
            (
                "registry",
                "ref=a mode=max",
                Ok((Registry("a".to_owned()), true, false)),
            ),
            (
                "local",
                "output=2 ignore-error=true",
                Ok((File(2), false, true)),
            ),
            ("local", "dest=out", Err(Invalid)),
            ("registry", "", Err(Invalid)),
            ("inline", "mode=all", Err(Invalid)),
            ("ftp", "", Err(Unsupported)),
        ] {
            let parsed = CacheTarget::parse(kind, &attributes(text));
            let parsed = parsed.map(|it| (it.destination, it.all_stages, it.ignores_error));
            assert_eq!(parsed.map_err(|it| it.kind), expected, "{kind} {text}");
        }
        for kind in ["local", "gha", "ftp"] {
            let source = CacheSource::parse(kind, &attributes("src=in"));
            assert!(matches!(source, Ok(CacheSource::Skipped(_))), "{kind}");
        }
    }

    #[test]
    fn names_are_checked_before_the_build() {
        let pinned = format!("a@sha256:{}", "0".repeat(64));
        for (output, expected) in [
            (image(&["a", "example.com/b:1"], true), Ok(())),
            (image(&[], false), Ok(())),
            (image(&[], true), Err(Invalid)),
            (image(&["a", "Upper"], false), Err(Invalid)),
            (image(&[pinned.as_str()], false), Err(Invalid)),
        ] {
            let export = Export {
                outputs: vec![output],
                ..Export::default()
            };
            assert_eq!(export.check().map_err(|it| it.kind), expected, "{export:?}");
        }
    }
}
