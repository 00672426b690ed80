//! `<data root>/volume-backups.json`: the destination with its keys, and what the schedule needs after a restart.

use super::plan::problem;
use super::state::{Entry, State};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Timestamp;
use model::backup::S3Access;
use model::doctor::Problem;
use model::volume::backup::{
    Checks, ClaimBackups, Destination, Failure, KeyBytes, Location, Saved,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use wire::volume_backups::{read_error, write_error};

pub(super) const NAME: &str = "volume-backups.json";
const FORMAT: u32 = 1;

#[derive(Deserialize)]
struct Version {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct Checked {
    format: u32,
    /// CRC-32C of the content's text. A damaged key must be noticed, because the passphrase could not open backups made with it.
    sum: u32,
    content: Box<RawValue>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    target: Option<StoredTarget>,
    volumes: BTreeMap<String, StoredVolume>,
}

#[derive(Serialize, Deserialize)]
struct StoredTarget {
    destination: String,
    s3: Option<StoredS3>,
    /// In Base64, like `key`.
    salt: String,
    key: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    wrapping_key: String,
}

#[derive(Serialize, Deserialize)]
struct StoredS3(#[serde(with = "S3Fields")] S3Access);

#[derive(Serialize, Deserialize)]
#[serde(remote = "S3Access")]
struct S3Fields {
    endpoint: String,
    region: String,
    ca_pem: String,
    access_key: String,
    secret_key: String,
}

/// Times are in nanoseconds since 1970.
#[derive(Serialize, Deserialize)]
struct StoredVolume {
    created_at: u64,
    scheduled_since: Option<i64>,
    requested: Option<i64>,
    last_good: Option<StoredSaved>,
    failure: Option<StoredFailure>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    damage: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checks: Option<StoredChecks>,
}

#[derive(Default, Serialize, Deserialize)]
struct StoredChecks {
    /// The command of the checks that these results are about.
    command: String,
    since: Option<i64>,
    passed: Option<i64>,
    restored: Option<i64>,
    passes: u32,
    attempts: u32,
    attempted: Option<i64>,
    /// Empty for none.
    error: String,
}

#[derive(Serialize, Deserialize)]
struct StoredSaved {
    run: String,
    id: String,
    at: i64,
    bytes: u64,
    added: u64,
    pause: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shrunk_from: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct StoredFailure {
    run: String,
    at: i64,
    count: u32,
    error: String,
}

impl StoredVolume {
    fn of(entry: &Entry) -> StoredVolume {
        let backups = entry.backups.clone();
        // A backup in progress is stored as a request, so that the next daemon begins it again if this daemon does not finish it.
        let requested = backups
            .run
            .filter(|_| !entry.backups.is_checking())
            .map(|it| it.began)
            .or(backups.requested);
        let nanos = |at: Option<Timestamp>| at.map(|at| at.0);
        StoredVolume {
            created_at: entry.created_at,
            damage: backups.damage,
            checks: Some(backups.checks)
                .filter(|it| *it != Checks::default())
                .map(|checks| StoredChecks {
                    command: backups.policy.check.command,
                    since: nanos(checks.since),
                    passed: nanos(checks.passed),
                    restored: nanos(checks.restored),
                    passes: checks.passes,
                    attempts: checks.attempts,
                    attempted: nanos(checks.attempted),
                    error: checks
                        .error
                        .map(|why| write_error(&why.into()))
                        .unwrap_or_default(),
                }),
            scheduled_since: backups.scheduled_since.map(|it| it.0),
            requested: requested.map(|it| it.0),
            last_good: backups.last_good.map(|saved| StoredSaved {
                run: saved.run.to_string(),
                id: saved.id,
                at: saved.at.0,
                bytes: saved.bytes,
                added: saved.added,
                pause: saved.pause,
                shrunk_from: saved.shrunk_from,
            }),
            failure: backups.failure.map(|failure| StoredFailure {
                run: failure.run.to_string(),
                at: failure.at.0,
                count: failure.count,
                error: write_error(&failure.error),
            }),
        }
    }

    fn into_entry(self) -> Entry {
        let checks = self.checks.unwrap_or_default();
        let mut backups = ClaimBackups {
            checks: Checks {
                since: checks.since.map(Timestamp),
                is_requested: false,
                passed: checks.passed.map(Timestamp),
                restored: checks.restored.map(Timestamp),
                passes: checks.passes,
                attempts: checks.attempts,
                attempted: checks.attempted.map(Timestamp),
                error: Some(checks.error).filter(|why| !why.is_empty()),
            },
            scheduled_since: self.scheduled_since.map(Timestamp),
            requested: self.requested.map(Timestamp),
            last_good: self.last_good.map(|saved| Saved {
                run: saved.run.into(),
                id: saved.id,
                at: Timestamp(saved.at),
                bytes: saved.bytes,
                added: saved.added,
                pause: saved.pause,
                shrunk_from: saved.shrunk_from,
                ..Saved::default()
            }),
            failure: self.failure.map(|failure| Failure {
                run: failure.run.into(),
                at: Timestamp(failure.at),
                count: failure.count,
                error: read_error(failure.error),
            }),
            damage: self.damage,
            ..ClaimBackups::default()
        };
        backups.policy.check.command = checks.command;
        Entry {
            created_at: self.created_at,
            backups,
        }
    }
}

/// Returns the file's content. All states without a destination give the same bytes, so a host that never had a destination
/// writes no file.
pub(super) fn encode(state: &State) -> Vec<u8> {
    let volumes = state.volumes.iter().filter(|_| state.destination.is_some());
    let content = Content {
        target: state.destination.as_ref().map(|destination| StoredTarget {
            destination: destination.location.destination.clone(),
            s3: destination.location.s3.clone().map(StoredS3),
            salt: STANDARD.encode(&destination.salt),
            key: STANDARD.encode(&destination.key.0),
            wrapping_key: STANDARD.encode(&destination.wrapping_key.0),
        }),
        volumes: (volumes.map(|(name, it)| (name.clone(), StoredVolume::of(it)))).collect(),
    };
    let content = serde_json::value::to_raw_value(&content).expect("all keys are strings");
    let checked = Checked {
        format: FORMAT,
        sum: crc32c::crc32c(content.get().as_bytes()),
        content,
    };
    serde_json::to_vec(&checked).expect("the content is JSON")
}

/// Parses the file's content, or returns `None` if it is damaged. The parser's message is dropped, because it may quote a key.
fn decode(text: &str) -> Option<State> {
    let Checked {
        format,
        sum,
        content,
    } = serde_json::from_str(text).ok()?;
    if format != FORMAT || sum != crc32c::crc32c(content.get().as_bytes()) {
        return None;
    }
    let Content { target, volumes } = serde_json::from_str(content.get()).ok()?;
    let mut state = State::default();
    if let Some(stored) = target {
        state.destination = Some(Destination {
            location: Location {
                destination: stored.destination,
                s3: stored.s3.map(|s3| s3.0),
            },
            salt: STANDARD.decode(stored.salt).ok()?,
            key: KeyBytes(STANDARD.decode(stored.key).ok()?),
            wrapping_key: KeyBytes(STANDARD.decode(stored.wrapping_key).ok()?),
            ..Destination::default()
        });
    }
    state.volumes = (volumes
        .into_iter()
        .map(|(name, it)| (name, it.into_entry())))
    .collect();
    Some(state)
}

pub(super) fn read(path: &Path) -> Result<State, Problem> {
    let unusable = |why: &str, remedy: &str| {
        let path = path.display();
        problem(
            format!("this host makes no backups of volumes, because {path} {why}"),
            remedy,
        )
    };
    let start_over = "repair the file or move it away, restart the daemon, and set the destination again with the same passphrase";
    let text = disk::read_if_exists(path);
    let Some(text) = text.map_err(|it| unusable(&format!("cannot be read ({it})"), start_over))?
    else {
        return Ok(State::default());
    };
    if serde_json::from_str(&text).is_ok_and(|it: Version| it.format > FORMAT) {
        return Err(unusable("is from a later version", "run that version"));
    }
    decode(&text).ok_or_else(|| unusable("is damaged", start_over))
}

/// Replaces the file with `content`, unless `written`, the content of the last successful write, is the same.
pub(super) fn write(path: &Path, content: Vec<u8>, written: &mut Vec<u8>) -> Result<(), Problem> {
    if content != *written {
        // A replacement that fails may still have happened.
        written.clear();
        disk::replace_key(path, &content).map_err(|error| {
            let text = format!("cannot write {} ({error})", path.display());
            problem(text, "check the disk of the data root")
        })?;
        *written = content;
    }
    Ok(())
}
