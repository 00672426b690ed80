//! The machines of one user: `STORAGE/starling/NAME/config.json`, with the machine's keys beside it. docker-machine's own
//! machines are in `STORAGE/machines`, which is never touched.

use crate::driver::Driver;
use crate::failed;
use crate::install::EngineOptions;
use crate::ssh::Login;
use client::{Error, Host, Result, Tls};
use console::listing::natural_order;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

const RECORD: &str = "config.json";
/// The format of [`RECORD`].
const FORMAT: u32 = 1;
/// A machine's name becomes a hostname, whose labels have at most this many bytes.
const MAX_NAME_BYTES: usize = 63;

/// What is known about a machine without contacting it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Machine {
    format: u32,
    #[serde(skip)]
    pub(crate) name: String,
    #[serde(skip)]
    pub(crate) directory: PathBuf,
    pub(crate) driver: Driver,
    pub(crate) engine: EngineOptions,
    /// The machine that initialized this machine's swarm. Empty if it was not joined by `create`.
    pub(crate) swarm: String,
    /// Its last known node ID, by which it is removed from its swarm when it no longer responds.
    pub(crate) node: String,
    /// Whether `create` ran to its end.
    pub(crate) is_complete: bool,
}

impl Machine {
    /// Returns the SSH login, if the driver has one.
    pub(crate) fn login(&self) -> Result<&Login> {
        self.driver.login().ok_or_else(|| {
            let (name, driver) = (&self.name, self.driver.name());
            Error::usage(format!(
                "machine {name:?} has the driver {driver}, which has no SSH login"
            ))
        })
    }

    /// Returns the address of its daemon.
    pub(crate) fn host(&self) -> Result<Host> {
        let tls = Some(Tls::found_in(&self.directory)).filter(|tls| *tls != Tls::default());
        Host::with_tls(&self.driver.url(), tls)
    }

    pub(crate) fn save(&self) -> Result<()> {
        self.write(RECORD, &serde_json::json!(self).to_string())
    }

    /// Writes one of the machine's files, for its owner only.
    pub(crate) fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.directory.join(file);
        let written = disk::replace(&path, disk::PRIVATE).write(text);
        written.map_err(Error::file(format!("cannot write {}", path.display())))
    }
}

/// The directory of all machines.
pub(crate) struct Store {
    pub(crate) root: PathBuf,
}

impl Store {
    pub(crate) fn new(storage: Option<PathBuf>) -> Result<Store> {
        let storage = storage.ok_or_else(|| {
            Error::usage(
                "cannot locate the directory for machines: set HOME or MACHINE_STORAGE_PATH",
            )
        })?;
        let root = std::path::absolute(storage.join("starling"));
        let root = root.map_err(Error::file("cannot locate the directory for machines"))?;
        Ok(Store { root })
    }

    fn directory(&self, name: &str) -> Result<PathBuf> {
        let is_plain = name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
        if !is_plain || !name.starts_with(char::is_alphanumeric) || name.len() > MAX_NAME_BYTES {
            return Err(Error::usage(format!(
                "machine name {name:?} is invalid: use up to {MAX_NAME_BYTES} letters and digits, and - or . after the first"
            )));
        }
        Ok(self.root.join(name))
    }

    /// Returns a machine that is not saved yet.
    pub(crate) fn draft(&self, name: &str, driver: Driver) -> Result<Machine> {
        Ok(Machine {
            format: FORMAT,
            name: name.to_owned(),
            directory: self.directory(name)?,
            driver,
            engine: EngineOptions::default(),
            swarm: String::new(),
            node: String::new(),
            is_complete: false,
        })
    }

    pub(crate) fn find(&self, name: &str) -> Result<Option<Machine>> {
        let directory = self.directory(name)?;
        let path = directory.join(RECORD);
        let unreadable = |why: String| failed(format!("cannot read {}: {why}", path.display()));
        let Some(text) = disk::read_if_exists(&path).map_err(|err| unreadable(err.to_string()))?
        else {
            return Ok(None);
        };
        let record: serde_json::Value =
            serde_json::from_str(&text).map_err(|err| unreadable(err.to_string()))?;
        if record["Format"]
            .as_u64()
            .is_some_and(|format| format > FORMAT.into())
        {
            return Err(unreadable("a later version of Starling wrote it".into()));
        }
        let machine: Machine =
            serde_json::from_value(record).map_err(|err| unreadable(err.to_string()))?;
        let name = name.to_owned();
        Ok(Some(Machine {
            name,
            directory,
            ..machine
        }))
    }

    pub(crate) fn read(&self, name: &str) -> Result<Machine> {
        self.find(name)?.ok_or_else(|| {
            failed(format!(
                "machine {name:?} does not exist: 'machine ls' lists the machines"
            ))
        })
    }

    /// Reads the named machines, each once.
    pub(crate) fn read_all(&self, names: &[String]) -> Result<Vec<Machine>> {
        let is_first = |(at, name): &(usize, &String)| !names[..*at].contains(name);
        let names = names.iter().enumerate().filter(is_first);
        names.map(|(_, name)| self.read(name)).collect()
    }

    /// Returns the names of all machines, in order.
    pub(crate) fn names(&self) -> Result<Vec<String>> {
        let entries: io::Result<Vec<_>> = match fs::read_dir(&self.root) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect),
        };
        let entries =
            entries.map_err(Error::file(format!("cannot list {}", self.root.display())))?;
        let machines = entries
            .iter()
            .filter(|entry| entry.path().join(RECORD).exists());
        let mut names: Vec<String> = machines
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        names.sort_by(|a, b| natural_order(a, b));
        Ok(names)
    }

    /// Returns the readable machines other than this one.
    pub(crate) fn others(&self, name: &str) -> Result<Vec<Machine>> {
        let names = self.names()?.into_iter().filter(|other| other != name);
        Ok(names.filter_map(|other| self.read(&other).ok()).collect())
    }

    /// Creates the machine's directory, and keeps other commands from changing the machine until the file is closed.
    pub(crate) fn lock(&self, name: &str) -> Result<File> {
        let directory = self.directory(name)?;
        let cannot = || Error::file(format!("cannot lock {}", directory.display()));
        let file = disk::create_private_dir(&directory).and_then(|()| File::open(&directory));
        let file = file.map_err(cannot())?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(failed(format!(
                "another command is changing machine {name:?}: wait until it has ended"
            ))),
            Err(TryLockError::Error(err)) => Err(cannot()(err)),
        }
    }

    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        let directory = self.directory(name)?;
        rooted::remove_tree(&directory).map_err(Error::file(format!(
            "cannot remove {}",
            directory.display()
        )))
    }
}

/// Reads a key or a certificate that the user names with `flag`, in the form that ssh accepts.
pub(crate) fn read_pem(flag: &str, path: &Path) -> Result<String> {
    let wrong = |why: String| Error::usage(format!("{flag} {}: {why}", path.display()));
    let bytes = fs::read(path).map_err(|err| wrong(err.to_string()))?;
    let text = client::text::decode(&bytes).map_err(wrong)?;
    Ok(text.trim().lines().flat_map(|line| [line, "\n"]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_private_locked_and_refused_from_later_versions() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        let url = "tcp://a:1".to_owned();
        let machine = store.draft("m1", Driver::None { url }).unwrap();
        let _lock = store.lock("m1").unwrap();
        assert!(
            store
                .lock("m1")
                .unwrap_err()
                .to_string()
                .contains("another command")
        );
        assert!(store.names().unwrap().is_empty());
        machine.save().unwrap();
        assert_eq!(
            store.read_all(&["m1".into(), "m1".into()]).unwrap(),
            std::slice::from_ref(&machine)
        );
        let mode = fs::metadata(machine.directory.join(RECORD))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o077, 0);
        machine.write(RECORD, r#"{"Format":2}"#).unwrap();
        assert!(
            store
                .find("m1")
                .unwrap_err()
                .to_string()
                .contains("a later version")
        );
        for name in ["", "..", "a/b", "-a", "a b", &"a".repeat(64)] {
            assert!(
                store
                    .remove(name)
                    .unwrap_err()
                    .to_string()
                    .contains("is invalid")
            );
        }
    }

    #[test]
    fn keys_from_windows_are_converted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "\u{feff}-----A-----\r\nB\r\n-----C-----").unwrap();
        assert_eq!(
            read_pem("--key", file.path()).unwrap(),
            "-----A-----\nB\n-----C-----\n"
        );
    }
}
