//! Opens a repository, and creates one.
//!
//! A repository exists once its `config` does, which is written after its key file. Each step can be repeated.

use super::files::{Files, Meter};
use super::lock::{self, Purpose};
use super::session::{MAX_JSON_BYTES, Session};
use crate::{Error, ErrorKind, Result};
use rustic_core::repofile::MasterKey;
use rustic_core::{
    ConfigOptions, Credentials, KeyOptions, OpenStatus, Repository, RepositoryBackends,
    RepositoryOptions, RusticError,
};
use std::sync::Arc;

/// The minimum size of a chunk, and the mean size by which a chunk exceeds it. It is a quarter of restic's minimum, because
/// a database that changes one page adds a whole chunk. With smaller chunks, the index would need too much memory.
const CHUNK: &str = "128KiB";
/// The size of the largest chunk.
const MAX_CHUNK: &str = "2MiB";
/// The size of the packs of a small repository.
const PACK: &str = "16MiB";
/// The size to which packs grow in a large repository. Several are in memory while they are written.
const MAX_PACK: &str = "32MiB";
/// The size of the largest pack with directories, which are read whole.
const MAX_TREE_PACK: &str = "4MiB";
/// The folders with the repository's content. If any of them has files, a missing `config` is damage.
const CONTENT: [&str; 3] = ["snapshots", "index", "data"];

/// Opens and locks the repository.
pub(super) fn open(
    session: &'static Session,
    purpose: Purpose,
) -> Result<(Repository<OpenStatus>, Arc<Files>)> {
    if purpose == Purpose::BackUp {
        let shared = backup::check_shared(&session.destination, &session.access);
        session.runtime.block_on(shared)?;
    }
    match check_key(session) {
        Err(error) if error.kind == ErrorKind::NoRepository && purpose == Purpose::BackUp => {
            create(session)?;
        }
        checked => checked?,
    }
    lock::acquire(session, purpose)?;
    if purpose == Purpose::BackUp && session.ids("keys")?.is_empty() {
        write_key_file(session)?;
    }
    open_locked(
        session,
        matches!(purpose, Purpose::BackUp | Purpose::Restore),
    )
}

/// Opens a repository that exists, for a process that has its lock.
pub(super) fn open_locked(
    session: &'static Session,
    hides_damage: bool,
) -> Result<(Repository<OpenStatus>, Arc<Files>)> {
    let files = Arc::new(Files::new(session, hides_damage));
    let opened = unopened(session, files.clone())?.open(&credentials(session));
    Ok((opened.map_err(damage(session))?, files))
}

/// Reports an error of rustic_core in reading as damage. It cannot be a failure of the destination, because [`Files`] ends
/// the process before rustic_core sees one.
pub(super) fn damage(session: &Session) -> impl Fn(Box<RusticError>) -> Error {
    |error| session.damaged(&error.display_log())
}

#[expect(clippy::boxed_local, reason = "rustic_core boxes its errors")]
pub(super) fn failure(error: Box<RusticError>) -> Error {
    Error::other(error.display_log())
}

/// Fails unless the repository exists and has our key.
pub(super) fn check_key(session: &Session) -> Result<()> {
    let read = || {
        session
            .runtime
            .block_on(session.fetch("config", MAX_JSON_BYTES))
    };
    // A list comes first, since a server may refuse to read a missing file without saying that it is missing.
    if session.list("config")?.is_empty() {
        let mut is_empty = true;
        for folder in CONTENT {
            is_empty = is_empty && session.ids(folder)?.is_empty();
        }
        if is_empty {
            let text = format!("there are no backups in {}", session.place());
            return Err(Error::new(ErrorKind::NoRepository, text));
        }
    }
    let config = read()?.ok_or_else(|| session.damaged("its file config is missing"))?;
    if session.key.decrypt(&config).is_some() {
        return Ok(());
    }
    match session.ids("keys")? == [key_id(session)] {
        true => Err(session.damaged("its file config was changed or cut")),
        false => Err(wrong_key(session)),
    }
}

fn wrong_key(session: &Session) -> Error {
    let text = format!(
        "the repository {} was created with another key, or under another name: set the destination with its passphrase, or move it away",
        session.place()
    );
    Error::new(ErrorKind::WrongKey, text)
}

fn key_id(session: &Session) -> String {
    backup::file_id(&session.access.key_file)
}

pub(super) fn write_key_file(session: &Session) -> Result<()> {
    if session.access.key_file.is_empty() {
        return Err(Error::other("the key file of the repository is missing"));
    }
    let file = format!("keys/{}", key_id(session));
    session.write(&file, session.access.key_file.clone())
}

/// Creates the repository, which another process may be doing too. Two with the same key may overwrite each other's
/// `config`, which only changes where later files are cut into chunks. Of two with different keys, at least one sees the
/// other's key file, and gives way.
fn create(session: &'static Session) -> Result<()> {
    let own = key_id(session);
    let is_contested = || Ok::<_, Error>(session.ids("keys")?.iter().any(|id| *id != own));
    if is_contested()? {
        return Err(wrong_key(session));
    }
    for folder in ["", "keys", "locks"].into_iter().chain(CONTENT) {
        let path = session.path(folder);
        let created = session.destination.create_folder(&path);
        session.runtime.block_on(created)?;
    }
    write_key_file(session)?;
    if is_contested()? {
        session.remove(&format!("keys/{own}"))?;
        return Err(wrong_key(session));
    }
    write_config(session)
}

/// Replaces a `config` that is missing or damaged. That is safe, because the stored data can be read with any `config`.
pub(super) fn restore_config(session: &'static Session) -> Result<()> {
    match check_key(session) {
        Err(error) if error.kind == ErrorKind::Damaged => {}
        checked => return checked,
    }
    // With another key, all data would look damaged.
    if !session.ids("keys")?.contains(&key_id(session)) {
        return Err(wrong_key(session));
    }
    session.remove("config")?;
    write_config(session)
}

fn write_config(session: &'static Session) -> Result<()> {
    let mut options = ConfigOptions::default();
    options.set_chunk_size = CHUNK.parse().ok();
    options.set_chunk_min_size = CHUNK.parse().ok();
    options.set_chunk_max_size = MAX_CHUNK.parse().ok();
    options.set_datapack_size = PACK.parse().ok();
    options.set_datapack_size_limit = MAX_PACK.parse().ok();
    options.set_treepack_size_limit = MAX_TREE_PACK.parse().ok();
    let repository = unopened(session, Arc::new(Files::new(session, false)))?;
    let created = repository.init(&credentials(session), &KeyOptions::default(), &options);
    // rustic_core refuses if another creator was faster.
    match (created, check_key(session)) {
        (Err(error), Err(absent)) if absent.kind == ErrorKind::NoRepository => Err(failure(error)),
        (_, checked) => checked,
    }
}

fn unopened(session: &'static Session, files: Arc<Files>) -> Result<Repository<()>> {
    let options = RepositoryOptions::default().no_cache(true);
    let meter = Meter {
        session,
        counts_bytes: false,
    };
    Repository::new_with_progress(&options, &RepositoryBackends::new(files, None), meter)
        .map_err(failure)
}

fn credentials(session: &Session) -> Credentials {
    let (mut key, bytes) = (MasterKey::new(), &session.access.master_key.0);
    key.encrypt = bytes[..32].into();
    (key.mac.k, key.mac.r) = (bytes[32..48].into(), bytes[48..].into());
    Credentials::Masterkey(key)
}
