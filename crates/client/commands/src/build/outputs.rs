//! `--output`, `--cache-from` and `--cache-to`.

use super::Options;
use super::destination::Destination;
use super::request::Request;
use crate::parse;
use buildkit::proto::{CacheOptions, Entry};
use client::{Error, Result};
use console::Console;
use console::reference::Reference;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

/// The single file that holds a local cache in its directory.
const CACHE_FILE: &str = "starling-cache.tar";

pub(super) fn invalid(flag: &str, text: &str, why: &str) -> Error {
    Error::BadFlag(format!(
        "invalid argument {text:?} for \"{flag}\" flag: {why}"
    ))
}

/// Parses `KEY=VALUE,...`.
pub(super) fn attributes(flag: &str, text: &str) -> Result<BTreeMap<String, String>> {
    let fields = parse::csv(text).map_err(|why| invalid(flag, text, &why))?;
    let pair = |field: &String| match field.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_ascii_lowercase(), value.to_owned())),
        None => Err(invalid(flag, text, &format!("{field:?} is not KEY=VALUE"))),
    };
    fields.iter().map(pair).collect()
}

/// Parses `type=KIND,KEY=VALUE`. A bare word is the value of `key`, with the type `kind`.
fn entry(flag: &str, text: &str, kind: &str, key: &str) -> Result<Entry> {
    if !text.contains('=') {
        return Ok(Entry {
            kind: kind.to_owned(),
            attrs: [(key.to_owned(), text.to_owned())].into(),
        });
    }
    let mut attrs = attributes(flag, text)?;
    let kind = attrs
        .remove("type")
        .ok_or_else(|| invalid(flag, text, "type= is missing"))?;
    Ok(Entry { kind, attrs })
}

/// Parses `--output` into the daemon's exporter and the local destination.
fn output(text: &str) -> Result<(Entry, Option<Destination>)> {
    let wrong = |why| invalid("--output", text, why);
    let mut entry = entry(
        "--output",
        text,
        if text == "-" { "tar" } else { "local" },
        "dest",
    )?;
    let dest = entry.attrs.remove("dest").filter(|dest| !dest.is_empty());
    let packed = entry
        .attrs
        .remove("tar")
        .map(|value| parse::boolean(&value));
    let packed = packed
        .unwrap_or(Some(entry.kind != "local"))
        .ok_or_else(|| wrong("tar= must be true or false"))?;
    let (kind, destination) = match (entry.kind.as_str(), dest.as_deref()) {
        ("docker", None) => ("moby", None),
        (kind @ ("local" | "tar" | "oci" | "docker"), dest) => {
            let destination = match dest.filter(|dest| *dest != "-").map(Path::new) {
                Some(path) if packed => Destination::file(path)?,
                Some(path) => Destination::directory(path)?,
                None if packed => Destination::Stdout,
                None => return Err(wrong("dest=DIRECTORY is missing")),
            };
            (
                if kind == "local" { "tar" } else { kind },
                Some(destination),
            )
        }
        (_, Some(_)) => {
            return Err(wrong(
                "dest= is only for the types local, tar, oci and docker",
            ));
        }
        (kind, None) => (kind, None),
    };
    entry.kind = kind.to_owned();
    Ok((entry, destination))
}

/// Returns whether an output is written to stdout, in which case nothing else may be.
pub(super) fn takes_stdout(text: &str) -> bool {
    matches!(output(text), Ok((_, Some(Destination::Stdout))))
}

impl Request {
    pub(super) fn outputs(&mut self, console: &Console, options: &Options) -> Result<()> {
        for tag in &options.tags {
            Reference::parse(tag)
                .map_err(|why| Error::usage(format!("invalid tag {tag:?}: {why}")))?;
        }
        let (exporters, destinations) = (&mut self.solve.exporters, &mut self.offer.destinations);
        for text in options.outputs.iter().filter(|text| !text.is_empty()) {
            let (entry, destination) = output(text)?;
            destinations.extend(destination.map(|one| (exporters.len().to_string(), one)));
            exporters.push(entry);
        }
        match destinations
            .values()
            .filter(|one| matches!(one, Destination::Stdout))
            .count()
        {
            2.. => {
                return Err(Error::usage(
                    "only one output can be written to standard output: give the others dest=FILE",
                ));
            }
            1 if console.terminal => {
                return Err(Error::usage(
                    "refusing to write an archive to a terminal: add dest=FILE or redirect",
                ));
            }
            _ => {}
        }
        let is_image = |entry: &Entry| matches!(entry.kind.as_str(), "moby" | "image" | "registry");
        if (exporters.is_empty() || options.push || options.load) && !exporters.iter().any(is_image)
        {
            exporters.push(Entry {
                kind: "moby".to_owned(),
                ..Entry::default()
            });
        }
        let mut tags_unused = !options.tags.is_empty();
        for entry in exporters {
            if is_image(entry) && options.push {
                entry.attrs.insert("push".to_owned(), "true".to_owned());
            }
            // For the type `moby` the daemon leaves the push to the client.
            if is_image(entry) && entry.attrs.contains_key("push") {
                entry.kind = "image".to_owned();
            }
            if !options.tags.is_empty() && !matches!(entry.kind.as_str(), "tar" | "cacheonly") {
                let names = options
                    .tags
                    .iter()
                    .cloned()
                    .chain(entry.attrs.remove("name"));
                entry
                    .attrs
                    .insert("name".to_owned(), names.collect::<Vec<_>>().join(","));
                tags_unused = false;
            }
        }
        if tags_unused {
            console.line_err(
                "WARNING: no output is an image, so the tag is not applied: add --load to store an image",
            );
        }
        Ok(())
    }

    /// Adds the cache options. Call this after adding the outputs, which are numbered first.
    pub(super) fn caches(&mut self, console: &Console, options: &Options) -> Result<()> {
        let mut cache = CacheOptions::default();
        for text in one_by_one(&options.cache_from) {
            let mut entry = entry("--cache-from", text, "registry", "ref")?;
            if entry.kind == "local" {
                let directory = entry
                    .attrs
                    .get("src")
                    .ok_or_else(|| invalid("--cache-from", text, "src=DIRECTORY is missing"))?;
                let path = Path::new(directory).join(CACHE_FILE);
                let file = match File::open(&path) {
                    // This is normal in the first run of a pipeline.
                    Err(error) if error.kind() == ErrorKind::NotFound => {
                        console.line_err(format!(
                            "WARNING: there is no cache {} yet; building without it",
                            path.display()
                        ));
                        continue;
                    }
                    file => file.map_err(Error::file(format!("cannot read {}", path.display())))?,
                };
                let name = format!("cache-{}", cache.imports.len());
                self.offer.uploads.insert(name.clone(), (Vec::new(), file));
                entry.attrs.insert("upload".to_owned(), name);
            }
            cache.imports.push(entry);
        }
        for text in one_by_one(&options.cache_to) {
            let mut entry = entry("--cache-to", text, "registry", "ref")?;
            if entry.kind == "local" {
                let directory = entry
                    .attrs
                    .remove("dest")
                    .ok_or_else(|| invalid("--cache-to", text, "dest=DIRECTORY is missing"))?;
                let destination = Destination::file(&Path::new(&directory).join(CACHE_FILE))?;
                let number = (self.solve.exporters.len() + cache.exports.len()).to_string();
                self.offer.destinations.insert(number.clone(), destination);
                entry.attrs.insert("output".to_owned(), number);
            }
            cache.exports.push(entry);
        }
        self.solve.cache = Some(cache);
        Ok(())
    }
}

/// Splits comma-separated lists of bare image names.
fn one_by_one(caches: &[String]) -> impl Iterator<Item = &str> {
    let all = caches
        .iter()
        .flat_map(|text| text.split(|c| c == ',' && !text.contains('=')));
    all.filter(|text| !text.is_empty())
}
