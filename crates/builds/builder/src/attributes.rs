//! Parses outputs and caches as clients specify them: a type with attributes.

use std::collections::BTreeMap;

use images::Reference;

use crate::{CacheDestination, CacheSource, CacheTarget, Error, Export, Output, Result};

type Attributes = BTreeMap<String, String>;

/// Attributes that change nothing that a user could miss, each with such values. An empty list means all values.
const WITHOUT_EFFECT: [(&str, &[&str]); 28] = [
    ("name", &[]),
    ("push", &[]),
    ("dest", &[]),
    ("context", &[]),
    ("load", &[]),
    ("unpack", &[]),
    ("buildinfo", &[]),
    ("buildinfo-attrs", &[]),
    ("attestation-inline", &[]),
    ("attestation-prefix", &[]),
    ("dangling-name-prefix", &[]),
    ("name-canonical", &[]),
    ("image-manifest", &[]),
    ("oci-artifact", &[]),
    ("oci-mediatypes", &[]),
    ("prefer-image-digest", &[]),
    ("compression", &["gzip"]),
    ("compression-level", &[]),
    ("force-compression", &[]),
    ("store", &["true"]),
    ("rewrite-timestamp", &["false"]),
    ("ignore-error", &["false"]),
    ("registry.insecure", &["false"]),
    ("prefer-nondist-layers", &["false"]),
    ("tar", &[]),
    ("mode", &[]),
    ("platform-split", &[]),
    ("push-by-digest", &[]),
];
/// Attributes of an output with the only value that is supported. With another, ignoring it would move a tag, or put other
/// files at the destination than were asked for.
const BINDING: [(&str, &str); 4] = [
    ("tar", "true"),
    ("mode", "copy"),
    ("platform-split", "false"),
    ("push-by-digest", "false"),
];

fn refuse_binding(kind: &str, attributes: &Attributes) -> Result<()> {
    let cannot_push = !["moby", "image", "registry"].contains(&kind);
    let push = cannot_push.then_some(("push", "false"));
    // Our CLI requests a tar when it writes a directory.
    let kind = if kind == "tar" { "tar or local" } else { kind };
    for (key, supported) in BINDING.into_iter().chain(push) {
        if let Some(value) = attributes.get(key).filter(|value| *value != supported) {
            return Err(Error::unsupported(format!(
                "{key}={value} is not supported for an output of type {kind}: leave it out"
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
        let output = match kind {
            // For this type the client does the push itself.
            "moby" => Self::Image { names, push: false },
            "image" | "registry" => Self::Image { names, push },
            "oci" | "docker" => Self::Archive { names },
            "local" => Self::Local,
            "tar" => Self::Tar,
            "cacheonly" => Self::CacheOnly,
            _ => {
                return Err(Error::unsupported(format!(
                    "an output of type {kind} is not supported: use image, registry, local, tar, oci, docker or cacheonly"
                )));
            }
        };
        refuse_binding(kind, attributes)?;
        Ok(output)
    }

    /// What an exporter's attributes ask for in vain. Pipelines add such attributes unasked, and Docker ignores them.
    pub fn ignored(attributes: &Attributes) -> impl Iterator<Item = String> {
        attributes.iter().filter_map(|(key, value)| {
            let is_harmless = |(name, values): &(&str, &[&str])| {
                name == key && (values.is_empty() || values.contains(&value.as_str()))
            };
            match key.starts_with("annotation") {
                true => Some("annotations".to_owned()),
                false if WITHOUT_EFFECT.iter().any(is_harmless) => None,
                false => Some(format!("{key}={value}")),
            }
        })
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
    /// Parses a `--cache-to` entry. Our client adds `output=NUMBER` to entries of type `local`. Attributes about
    /// its format are ignored, because only Starling reads it.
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
    fn an_output_is_refused_if_ignoring_an_attribute_would_do_harm() {
        for (kind, text, expected) in [
            ("image", "name=a,,b", Ok(image(&["a", "b"], false))),
            ("image", "name=a push=", Ok(image(&["a"], true))),
            ("registry", "name=a", Ok(image(&["a"], true))),
            ("moby", "name=a push=true", Ok(image(&["a"], false))),
            ("local", "dest=out platform-split=false", Ok(Output::Local)),
            ("local", "platform-split=true", Err(Unsupported)),
            (
                "image",
                "annotation.a=b compression=zstd",
                Ok(image(&[], false)),
            ),
            ("image", "push-by-digest=true", Err(Unsupported)),
            ("oci", "push=true", Err(Unsupported)),
            ("image", "push=yes", Err(Invalid)),
            ("zip", "", Err(Unsupported)),
        ] {
            let parsed = Output::parse(kind, &attributes(text));
            assert_eq!(parsed.map_err(|it| it.kind), expected, "{kind} {text}");
        }
    }

    #[test]
    fn ignored_attributes_are_named_unless_they_change_nothing() {
        let asked = attributes("name=a annotation-index.k=v compression=zstd oci-mediatypes=true");
        let ignored = Vec::from_iter(Output::ignored(&asked));
        assert_eq!(ignored, ["annotations", "compression=zstd"]);
    }

    #[test]
    fn a_cache_to_write_is_checked_but_one_to_read_is_skipped() {
        use CacheDestination::{File, Inline, Registry};
        for (kind, text, expected) in [
            ("inline", "", Ok((Inline, false, false))),
            (
                "registry",
                "ref=a mode=max oci-mediatypes=true compression=zstd",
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
