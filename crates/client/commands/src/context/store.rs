//! Contexts on disk in Docker's format: `contexts/meta/HASH/meta.json` and `contexts/tls/HASH/docker/*.pem`, where HASH
//! is the SHA-256 of the name.

use client::{Error, Host, Managers, Result, Tls, text};
use console::program;
use console::registry::ConfigFile;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

pub(super) const META: &str = "meta.json";
/// The key of the daemon's endpoint. Other tools store their endpoints next to it.
const ENDPOINT: &str = "docker";
/// The key of the managers in the metadata, which Docker's client keeps, exports and imports.
const MANAGERS: &str = "Starling";
/// How the description of a user's context begins.
pub(super) const OF_USER: &str = "Starling user ";

/// The file next to `config.json` that holds the name set by `starling context use`.
const CHOSEN: &str = "starling-context";

/// Each client has its own current context, so that a context selected for Docker does not redirect scripts that call
/// `starling`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ContextOwner {
    Starling,
    Docker,
}

impl ContextOwner {
    pub(crate) fn as_called() -> ContextOwner {
        match program::name() == program::DOCKER {
            true => ContextOwner::Docker,
            false => ContextOwner::Starling,
        }
    }
}

/// A named daemon endpoint. Data written by other tools is preserved.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Context {
    pub(super) name: String,
    metadata: Option<Map<String, Value>>,
    endpoints: Map<String, Value>,
    #[serde(skip)]
    tls: Tls,
}

impl Context {
    pub(super) fn named(name: &str) -> Context {
        Context {
            name: name.to_owned(),
            metadata: Some(Map::new()),
            ..Context::default()
        }
    }

    fn endpoint(&self) -> &Value {
        self.endpoints.get(ENDPOINT).unwrap_or(&Value::Null)
    }

    pub(super) fn address(&self) -> &str {
        self.endpoint()["Host"].as_str().unwrap_or_default()
    }

    pub(super) fn description(&self) -> &str {
        let description = self
            .metadata
            .as_ref()
            .and_then(|data| data.get("Description"));
        description.and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn describe(&mut self, description: &str) {
        self.metadata
            .get_or_insert_default()
            .insert("Description".into(), description.into());
    }

    pub(crate) fn host(&self) -> Result<Host> {
        let tls = Some(self.tls.clone()).filter(|tls| *tls != Tls::default());
        let mut host = Host::with_tls(self.address(), tls)?;
        host.context.clone_from(&self.name);
        host.managers = self.managers().map(Box::new);
        Ok(host)
    }

    /// The managers count only for the address that they were noted with, because Docker's client may change that.
    pub(super) fn managers(&self) -> Option<Managers> {
        let noted = self.metadata.as_ref()?.get(MANAGERS);
        match noted.filter(|it| it["Host"] == self.address()) {
            Some(noted) => Managers::deserialize(noted).ok(),
            // It learns them at its next use.
            None => self
                .description()
                .starts_with(OF_USER)
                .then(Managers::default),
        }
    }

    pub(super) fn set_managers(&mut self, managers: &Managers) {
        let mut noted = json!(managers);
        noted["Host"] = self.address().into();
        self.metadata
            .get_or_insert_default()
            .insert(MANAGERS.into(), noted);
    }

    pub(super) fn set_endpoint(&mut self, host: &Host) {
        self.tls = host.tls().cloned().unwrap_or_default();
        let endpoint = json!({"Host": host.to_string(), "SkipTLSVerify": self.tls.skips_verify});
        self.endpoints.insert(ENDPOINT.into(), endpoint);
        if let Some(managers) = &host.managers {
            self.set_managers(managers);
        }
    }
}

/// The contexts of one user.
pub(crate) struct Store<'a> {
    config: &'a Path,
}

impl Store<'_> {
    pub(crate) fn new(config: Option<&Path>) -> Result<Store<'_>> {
        let config = config.ok_or_else(|| {
            Error::usage("cannot locate the directory for contexts: set HOME or DOCKER_CONFIG")
        })?;
        Ok(Store { config })
    }

    /// Returns the name last set by `context use`.
    pub(crate) fn chosen(&self, by: ContextOwner) -> Option<String> {
        match by {
            ContextOwner::Starling => {
                Some(read_text(&self.config.join(CHOSEN)).ok()?.trim().to_owned())
            }
            ContextOwner::Docker => {
                // Errors in the file are left to the commands that need it.
                let file = ConfigFile::read(self.config).ok()?;
                file.current_context().map(str::to_owned)
            }
        }
    }

    /// Sets the current context. `None` selects the default one.
    pub(super) fn choose(&self, by: ContextOwner, name: Option<&str>) -> Result<()> {
        let written = match (by, name) {
            (ContextOwner::Starling, Some(name)) => write_private(self.config, CHOSEN, name),
            (ContextOwner::Starling, None) => {
                ignore_not_found(fs::remove_file(self.config.join(CHOSEN)))
            }
            (ContextOwner::Docker, _) => {
                let mut file = ConfigFile::read(self.config)?;
                file.set_current_context(name);
                return file.save();
            }
        };
        written.map_err(|source| self.unwritable(source))
    }

    fn directory(&self, kind: &str, name: &str) -> PathBuf {
        let hash = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
        let hash = notation::text::hex(hash.as_ref());
        self.config.join("contexts").join(kind).join(hash)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.directory("meta", name).join(META).exists()
    }

    pub(super) fn must_have(&self, name: &str) -> Result<()> {
        let missing = || {
            Error::Failed(format!(
                "context {name:?} does not exist: 'context ls' lists the available contexts"
            ))
        };
        self.has(name).then_some(()).ok_or_else(missing)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Context> {
        self.must_have(name)?;
        self.read_file(&self.directory("meta", name).join(META))
    }

    fn read_file(&self, path: &Path) -> Result<Context> {
        let context = serde_json::from_str::<Context>(&read_text(path)?);
        let mut context = context.map_err(|err| unreadable(path, err))?;
        context.tls = Tls::found_in(&self.directory("tls", &context.name).join(ENDPOINT));
        context.tls.skips_verify = context.endpoint()["SkipTLSVerify"] == true;
        Ok(context)
    }

    pub(super) fn all(&self) -> Vec<Result<Context>> {
        let entries = fs::read_dir(self.config.join("contexts/meta"))
            .into_iter()
            .flatten();
        let files = entries.flatten().map(|entry| entry.path().join(META));
        files
            .filter(|file| file.exists())
            .map(|file| self.read_file(&file))
            .collect()
    }

    /// Returns the output of `inspect`.
    pub(super) fn details(&self, context: &Context) -> Value {
        let location = |kind| match self.has(&context.name) {
            true => self.directory(kind, &context.name).display().to_string(),
            false => "<IN MEMORY>".to_owned(),
        };
        let files: Vec<&str> = context.tls.files().map(|(name, _)| name).collect();
        let mut details = json!(context);
        details["TLSMaterial"] = if files.is_empty() {
            json!({})
        } else {
            json!({ENDPOINT: files})
        };
        details["Storage"] = json!({"MetadataPath": location("meta"), "TLSPath": location("tls")});
        details
    }

    /// Writes a context, with copies of its TLS files.
    pub(super) fn write(&self, context: &Context) -> Result<()> {
        let files = context
            .tls
            .files()
            .map(|(name, path)| Ok((name, read_text(path)?)));
        let files: Vec<(&str, String)> = files.collect::<Result<_>>()?;
        self.write_with(context, &files)
    }

    /// Writes a context with these TLS files, each a name and a text.
    pub(super) fn write_with(&self, context: &Context, files: &[(&str, String)]) -> Result<()> {
        let tls = self.directory("tls", &context.name).join(ENDPOINT);
        let written = Tls::FILES.into_iter().try_for_each(|name| {
            match files.iter().find(|(file, _)| *file == name) {
                Some((_, text)) => write_private(&tls, name, text),
                None => ignore_not_found(fs::remove_file(tls.join(name))),
            }
        });
        written.map_err(|source| self.unwritable(source))?;
        self.write_meta(context)
    }

    /// Writes a context, and leaves its TLS files as they are.
    pub(super) fn write_meta(&self, context: &Context) -> Result<()> {
        let meta = self.directory("meta", &context.name);
        let written = write_private(&meta, META, &json!(context).to_string());
        written.map_err(|source| self.unwritable(source))
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        let remove = |kind| ignore_not_found(rooted::remove_tree(&self.directory(kind, name)));
        remove("meta")
            .and_then(|()| remove("tls"))
            .map_err(|source| self.unwritable(source))
    }

    fn unwritable(&self, source: io::Error) -> Error {
        let what = format!("cannot change the contexts in {}", self.config.display());
        Error::File { what, source }
    }
}

fn unreadable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::Failed(format!("cannot read {}: {why}", path.display()))
}

fn read_text(path: &Path) -> Result<String> {
    let bytes = fs::read(path).map_err(|err| unreadable(path, err))?;
    text::decode(&bytes).map_err(|why| unreadable(path, why))
}

fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Writes a file atomically, readable only by its owner.
fn write_private(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    disk::create_private_dir(directory)?;
    // Concurrent commands may store the managers of one context.
    let temporary = directory.join(format!(".{name}.{}.new", std::process::id()));
    disk::replace(&directory.join(name), disk::PRIVATE)
        .through(temporary)
        .write(text)
}
