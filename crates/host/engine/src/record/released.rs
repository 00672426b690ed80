//! Reads the containers that version 0.1.0 stored as rows of a sled database in `<data root>/db`.
//!
//! The files are scanned without opening the database: each value is stored contiguously, as its CRC-32C followed by
//! JSON. This works in any state of the database, including those that crash the process that opens it. The files also
//! contain older versions of rows, and rows of removed containers. The latest state of each container is used, and its
//! directory shows whether it was removed.
//!
//! The database is only read, so an interrupted upgrade can read it again.

use super::{ContainerRecord, Phase, State};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Directory of the database in the data root.
const DATABASE: &str = "db";
/// The subdirectory for values that are too large for the main file.
const BLOBS: &str = "blobs";
/// The prefix of a row's value.
const BEGIN: &[u8] = b"{\"format\":1,\"record\":{";

#[derive(Deserialize)]
struct Row {
    record: ContainerRecord,
    state: State,
}

/// All containers in the database, by ID. Empty if there is no database.
pub(super) fn read(data_root: &Path) -> io::Result<BTreeMap<String, (ContainerRecord, State)>> {
    let directory = data_root.join(DATABASE);
    let mut found = BTreeMap::new();
    if !disk::is_dir(&directory)? {
        return Ok(found);
    }
    // It was world-readable, and contains all containers' environment variables.
    std::fs::set_permissions(&directory, PermissionsExt::from_mode(0o700))?;
    for path in files(&directory)? {
        collect(&std::fs::read(path)?, &mut found);
    }
    Ok(found)
}

fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for directory in [directory.to_owned(), directory.join(BLOBS)] {
        if !disk::is_dir(&directory)? {
            continue;
        }
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            if disk::is_file(&path)? {
                files.push(path);
            }
        }
    }
    Ok(files)
}

fn collect(bytes: &[u8], found: &mut BTreeMap<String, (ContainerRecord, State)>) {
    let begins = bytes.windows(BEGIN.len()).enumerate();
    for (at, _) in begins.filter(|(_, part)| *part == BEGIN) {
        let Some(Row { record, state }) = row(bytes, at) else {
            continue;
        };
        let known = found.get(&record.id);
        if known.is_none_or(|(_, known)| progress(known) <= progress(&state)) {
            found.insert(record.id.clone(), (record, state));
        }
    }
}

/// The row whose value starts at `at`, if it is intact.
fn row(bytes: &[u8], at: usize) -> Option<Row> {
    let sum = bytes.get(at.checked_sub(4)?..at)?;
    let sum = u32::from_le_bytes(sum.try_into().ok()?);
    let mut rows = serde_json::Deserializer::from_slice(&bytes[at..]).into_iter();
    let row = rows.next()?.ok()?;
    let value = &bytes[at..at + rows.byte_offset()];
    (sum == crc32c::crc32c(value)).then_some(row)
}

/// A key that only increases during a container's life: in 0.1.0 it ran once and its probes were sequential.
fn progress(state: &State) -> (u8, bool, u64) {
    let phase = match state.phase {
        Phase::Created => 0,
        Phase::Running => 1,
        Phase::Exited | Phase::Removed => 2,
    };
    let health = state.health.as_ref();
    let probed = health.and_then(|health| health.log.back());
    let probed = probed.map_or(0, |probe| probe.end);
    (phase, !state.error.is_empty(), probed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    fn sealed(value: &str) -> Vec<u8> {
        let sum = crc32c::crc32c(value.as_bytes()).to_le_bytes();
        [&sum, value.as_bytes()].concat()
    }

    fn value(id: &str, state: State) -> String {
        let record = ContainerRecord {
            id: id.into(),
            ..ContainerRecord::default()
        };
        let row = serde_json::json!({ "record": record, "state": state });
        // The format comes first in what was written.
        row.to_string().replacen('{', "{\"format\":1,", 1)
    }

    fn state(phase: Phase, exit_code: i32) -> State {
        State {
            phase,
            exit_code,
            ..State::default()
        }
    }

    /// A database written by version 0.1.0: two services, a job, and an update in progress.
    const DATABASE: &[u8] = include_bytes!("released.db.gz");

    #[test]
    fn a_real_database_is_read() {
        let mut bytes = Vec::new();
        let mut file = flate2::read::GzDecoder::new(DATABASE);
        file.read_to_end(&mut bytes).unwrap();
        let mut found = BTreeMap::new();
        collect(&bytes, &mut found);
        let phases = found.values().map(|(_, state)| state.phase);
        let running = phases.filter(|phase| *phase == Phase::Running).count();
        assert_eq!((found.len(), running), (10, 4));
        let mut names: Vec<&str> = found
            .values()
            .filter_map(|(record, _)| record.config.name.split('.').next())
            .collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names, ["each", "job", "web"]);
        let codes = found.values().map(|(_, state)| state.exit_code);
        assert_eq!(codes.filter(|code| *code == 137).count(), 3);
    }

    #[test]
    fn the_latest_intact_version_of_each_row_wins() {
        let rows = [
            value("a", state(Phase::Exited, 3)),
            value("a", state(Phase::Created, 0)),
            value("b", state(Phase::Running, 0)),
            value("b", state(Phase::Exited, 7)),
        ];
        let mut bytes: Vec<u8> = rows.iter().flat_map(|row| sealed(row)).collect();
        // Truncate the last row.
        bytes.truncate(bytes.len() - 1);
        let mut found = BTreeMap::new();
        collect(&bytes, &mut found);
        let states: Vec<_> = found
            .values()
            .map(|(_, s)| (s.phase, s.exit_code))
            .collect();
        assert_eq!(states, [(Phase::Exited, 3), (Phase::Running, 0)]);
        let mut flipped = sealed(&value("c", state(Phase::Created, 0)));
        let name = flipped.iter().position(|byte| *byte == b'c').unwrap();
        flipped[name] ^= 1;
        collect(&flipped, &mut found);
        assert_eq!(found.len(), 2);
    }
}
