//! The sources of build contexts and the Dockerfile.

use super::offer::{CONTEXT, DOCKERFILE};
use super::request::{Request, read_at_most};
use super::{Dockerfile, Options};
use buildkit::names::UPLOAD_URL;
use client::{Error, Result};
use console::reference::Reference;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::Path;

const DEFAULT_NAME: &str = "Dockerfile";
/// The maximum size of a Dockerfile or ignore file in bytes. A larger file was named by mistake.
const MAX_DEFINITION: u64 = 16 << 20;
/// The number of bytes needed to recognize an archive: one tar header.
const HEAD: u64 = 512;

fn is_remote(text: &str) -> bool {
    text.contains("://")
        || (["git@", "github.com/"]
            .iter()
            .any(|start| text.starts_with(start))
            && !Path::new(text).exists())
}

/// Returns whether the bytes start a tar, gzip, bzip2, xz or zstd file.
fn is_archive(head: &[u8]) -> bool {
    let marks: [&[u8]; 4] = [b"\x1f\x8b", b"BZh", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd"];
    marks.iter().any(|mark| head.starts_with(mark)) || head.get(257..262) == Some(b"ustar")
}

fn open(path: &Path) -> io::Result<File> {
    match path.as_os_str() == "-" {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(path),
    }
}

fn unusable(context: &str) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        Error::usage(match error.kind() {
            io::ErrorKind::NotFound => {
                format!("unable to prepare context: path {context:?} not found")
            }
            _ => format!("unable to prepare context {context:?}: {error}"),
        })
    }
}

impl Request {
    pub(super) fn context(&mut self, options: &Options) -> Result<()> {
        let (context, path) = (options.context.as_str(), Path::new(&options.context));
        self.offer.withheld.clone_from(&options.withheld);
        let from_stdin =
            matches!(&options.dockerfile, Dockerfile::Path(file) if file.as_os_str() == "-");
        let is_directory = context != "-" && path.is_dir();
        if is_directory {
            self.directory(CONTEXT, context)?;
        } else if is_remote(context) {
            self.set(CONTEXT, context);
        } else if context == "-" && from_stdin {
            return Err(Error::usage(
                "invalid argument: can't use stdin for both build context and dockerfile",
            ));
        } else {
            self.stream(options)?;
        }
        match &options.dockerfile {
            Dockerfile::Inline(text) => self.define(DEFAULT_NAME, text.clone().into()),
            Dockerfile::Path(file) if is_directory || from_stdin || file.is_absolute() => {
                self.dockerfile(file)?
            }
            Dockerfile::Path(file) => self.set("filename", file.to_string_lossy()),
            Dockerfile::Default if is_directory => {
                let (usual, small) = (path.join(DEFAULT_NAME), path.join("dockerfile"));
                self.dockerfile(if !usual.exists() && small.exists() {
                    &small
                } else {
                    &usual
                })?;
            }
            Dockerfile::Default => {}
        }
        if is_directory {
            self.linked_ignore_file(path)?;
        }
        Ok(())
    }

    /// Reads an archive, or from stdin a Dockerfile with an empty context.
    fn stream(&mut self, options: &Options) -> Result<()> {
        let context = options.context.as_str();
        let file = open(Path::new(context)).map_err(unusable(context))?;
        let mut head = Vec::new();
        (&file)
            .take(HEAD)
            .read_to_end(&mut head)
            .map_err(unusable(context))?;
        if is_archive(&head) {
            self.offer.uploads.insert(CONTEXT.to_owned(), (head, file));
            self.set(CONTEXT, format!("{UPLOAD_URL}{CONTEXT}"));
            return Ok(());
        }
        if context != "-" {
            return Err(Error::usage(format!(
                "unable to prepare context: {context:?} is neither a directory nor a tar archive; use -f to specify a Dockerfile"
            )));
        }
        if !matches!(options.dockerfile, Dockerfile::Default) {
            return Err(Error::usage(
                "ambiguous Dockerfile source: both stdin and flag correspond to Dockerfiles",
            ));
        }
        let text = read_at_most(head.as_slice().chain(file), MAX_DEFINITION);
        self.define(DEFAULT_NAME, text.map_err(unusable(context))?);
        Ok(())
    }

    fn dockerfile(&mut self, path: &Path) -> Result<()> {
        let read = |path: &Path| {
            let text = open(path).and_then(|file| read_at_most(file, MAX_DEFINITION));
            text.map_err(Error::file(format!(
                "failed to read dockerfile: open {}",
                path.display()
            )))
        };
        let name = path.file_name().filter(|name| *name != "-");
        let name = name.map_or(DEFAULT_NAME.into(), |name| name.to_string_lossy());
        self.define(&name, read(path)?);
        let ignore_name = format!("{name}.dockerignore");
        let ignore = path.with_file_name(&ignore_name);
        if path.as_os_str() != "-" && ignore.exists() {
            self.offer
                .definition
                .insert(ignore_name, read(&ignore)?.into());
        }
        Ok(())
    }

    /// The daemon cannot read outside the context, so a symlinked ignore file is sent as the Dockerfile's own ignore
    /// file.
    fn linked_ignore_file(&mut self, context: &Path) -> Result<()> {
        let (path, files) = (context.join(".dockerignore"), &mut self.offer.definition);
        // With two files, the Dockerfile already has its own ignore file.
        if let [name] = &Vec::from_iter(files.keys().cloned())[..]
            && path.is_symlink()
            && path.is_file()
        {
            let text = File::open(&path).and_then(|file| read_at_most(file, MAX_DEFINITION));
            let text = text.map_err(Error::file(format!("cannot read {}", path.display())))?;
            files.insert(format!("{name}.dockerignore"), text.into());
        }
        Ok(())
    }

    fn define(&mut self, name: &str, text: Vec<u8>) {
        self.set("filename", name);
        self.set("dockerfilekey", DOCKERFILE);
        self.offer.definition.insert(name.to_owned(), text.into());
    }

    fn directory(&mut self, name: &str, path: &str) -> Result<()> {
        let real = std::fs::read_dir(path).and_then(|_| std::fs::canonicalize(path));
        self.offer
            .directories
            .insert(name.to_owned(), real.map_err(unusable(path))?);
        Ok(())
    }

    pub(super) fn named_contexts(&mut self, options: &Options, all: &[Options]) -> Result<()> {
        for (name, value) in &options.contexts {
            let reference = Reference::parse(name)
                .map_err(|why| Error::usage(format!("invalid context name {name}: {why}")))?;
            let key = format!(
                "context:{}",
                reference.to_string().trim_end_matches(":latest")
            );
            if let Some(other) = value.strip_prefix("service:") {
                let index = all.iter().position(|one| one.name == other);
                let index = index.ok_or_else(|| {
                    Error::usage(format!(
                        "the context {name} is the image of {other}, which is not part of this build"
                    ))
                })?;
                match all[index].tags.first() {
                    // A check builds no image, so use the one from an earlier build.
                    Some(tag) if options.check => self.set(key, format!("docker-image://{tag}")),
                    _ => self.needs.push((key, index)),
                }
            } else if is_remote(value) {
                self.set(key, value);
            } else {
                // A context name cannot start with `_`.
                let mark = if name == CONTEXT || name == DOCKERFILE {
                    "_"
                } else {
                    ""
                };
                self.directory(&format!("{mark}{name}"), value)?;
                self.set(key, format!("local:{mark}{name}"));
            }
        }
        Ok(())
    }
}
