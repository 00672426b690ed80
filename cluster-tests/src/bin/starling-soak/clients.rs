//! Clients that compete for a few configs, and the history of what they were told.
//!
//! Each config is a register whose value is a label. Some are created once and then updated with the version that was
//! read. The others are created, and removed by the ID that was read. Either way, a write must succeed exactly if the
//! value is still the one that was read.

use std::fmt::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use cluster_tests::checks::history::{Action, Content, Operation, Outcome, check};
use cluster_tests::hosts::{Api, Host, eventually};
use cluster_tests::random::Random;
use hyper::Method;
use serde_json::{Value, json};
use test_support::DEADLINE;

use crate::run::{Run, lock};

/// No name is a prefix of another, or of an ID, because the API also looks objects up by prefix.
const NAMES: [&str; 6] = [
    "updated-a",
    "updated-b",
    "updated-c",
    "removed-a",
    "removed-b",
    "removed-c",
];
/// A config's data, in characters of Base64: enough that the Raft log needs new segments, also while a disk is full.
const DATA_LENGTH: usize = 16 << 10;
/// Shorter than most faults, so that clients give up on writes that may still take effect.
const REQUEST_LIMIT: Duration = Duration::from_secs(3);

const READS: &str = "reads";
const CREATIONS: &str = "acknowledged creations";
const UPDATES: &str = "acknowledged updates";
const REMOVALS: &str = "acknowledged removals";
const REFUSALS: &str = "writes refused for a conflict";
pub(crate) const REQUIRED: [&str; 5] = [READS, CREATIONS, UPDATES, REMOVALS, REFUSALS];

struct Entry {
    name: &'static str,
    /// The host that was asked, or "backup".
    source: String,
    operation: Operation,
}

pub(crate) struct History {
    began: Instant,
    last_value: AtomicU64,
    entries: Mutex<Vec<Entry>>,
}

impl History {
    pub(crate) fn new() -> History {
        History {
            began: Instant::now(),
            last_value: AtomicU64::new(0),
            entries: Mutex::default(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn record(
        &self,
        name: &'static str,
        source: &str,
        times: (Duration, Duration),
        action: Action,
    ) {
        let (start, end) = times;
        lock(&self.entries).push(Entry {
            name,
            source: source.to_owned(),
            operation: Operation { start, end, action },
        });
    }

    /// Registers are independent, so the history is linearizable if that of each register is.
    pub(crate) fn check(&self) -> Result<()> {
        let entries = lock(&self.entries);
        for name in NAMES {
            let own: Vec<&Entry> = entries.iter().filter(|it| it.name == name).collect();
            let operations: Vec<Operation> = own.iter().map(|it| it.operation).collect();
            if let Err(violation) = check(&operations) {
                bail!(
                    "the history is not linearizable: the value was one of {:?} at: {}",
                    violation.possible,
                    line(own[violation.index])
                );
            }
        }
        println!(
            "\nthe history of {} operations is linearizable",
            entries.len()
        );
        Ok(())
    }

    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for entry in lock(&self.entries).iter() {
            let _ = writeln!(text, "{}", line(entry));
        }
        text
    }
}

fn line(entry: &Entry) -> String {
    let Operation { start, end, action } = entry.operation;
    let (start, end) = (start.as_secs_f64(), end.as_secs_f64());
    format!(
        "{start:.6} {end:.6} {} {} {action:?}",
        entry.source, entry.name
    )
}

/// Reads and writes through one manager until the run ends.
pub(crate) fn work(run: &Run, manager: &Host, mut random: Random) -> Result<()> {
    let api = manager.api().within(REQUEST_LIMIT);
    while run.pause(Duration::from_millis(run.pace.client_pause)) {
        let name = *random.pick(&NAMES);
        let start = run.history.now();
        let Ok(config) = read(&api, name) else {
            run.count("reads that failed");
            continue;
        };
        let from = content(config.as_ref())?;
        let times = (start, run.history.now());
        run.history
            .record(name, manager.name(), times, Action::Read(from));
        run.count(READS);

        let start = run.history.now();
        let (to, outcome) = write(run, &api, name, config.as_ref())?;
        let times = (start, run.history.now());
        run.history.record(
            name,
            manager.name(),
            times,
            Action::Swap { from, to, outcome },
        );
    }
    Ok(())
}

/// Adds a read of every register to the history. On a host that has restored a backup, the reads count as having
/// happened at the times between which the backup was taken.
pub(crate) fn read_all(run: &Run, host: &Host, backup: Option<(Duration, Duration)>) -> Result<()> {
    for name in NAMES {
        let start = run.history.now();
        let config = eventually(&format!("{name} is read"), DEADLINE, || {
            read(&host.api(), name)
        })?;
        let (source, times) = match backup {
            Some(times) => ("backup", times),
            None => (host.name(), (start, run.history.now())),
        };
        run.history
            .record(name, source, times, Action::Read(content(config.as_ref())?));
    }
    Ok(())
}

fn read(api: &Api, name: &str) -> Result<Option<Value>> {
    let reply = api.send(Method::GET, &format!("/configs/{name}"), None)?;
    match reply.status {
        200 => reply.json().map(Some),
        404 => Ok(None),
        status => bail!("status {status}: {}", reply.message()),
    }
}

fn content(config: Option<&Value>) -> Result<Content> {
    let value = |config: &Value| {
        let label = config["Spec"]["Labels"]["value"].as_str();
        let value = label.and_then(|label| label.parse::<u64>().ok());
        value.with_context(|| format!("a config has the labels {}", config["Spec"]["Labels"]))
    };
    config.map(value).transpose()
}

/// Replaces the config that was read. Returns the new content and the response.
fn write(run: &Run, api: &Api, name: &str, config: Option<&Value>) -> Result<(Content, Outcome)> {
    let value = run.history.last_value.fetch_add(1, Ordering::Relaxed) + 1;
    let mut spec = json!({"Name": name, "Labels": {"value": value.to_string()}});
    let (kind, to, conflict, reply) = match config {
        None => {
            spec["Data"] = "A".repeat(DATA_LENGTH).into();
            let reply = api.send_json(Method::POST, "/configs/create", &spec);
            (CREATIONS, Some(value), "already exists", reply)
        }
        Some(config) => {
            let path = format!("/configs/{}", config["ID"].as_str().context("no ID")?);
            if name.starts_with("removed") {
                (
                    REMOVALS,
                    None,
                    "not found",
                    api.send(Method::DELETE, &path, None),
                )
            } else {
                let path = format!("{path}/update?version={}", config["Version"]["Index"]);
                let reply = api.send_json(Method::POST, &path, &spec);
                (UPDATES, Some(value), "out of sequence", reply)
            }
        }
    };
    let (counted, outcome) = match reply {
        Ok(reply) if reply.status < 300 => (kind, Outcome::Done),
        Ok(reply) if reply.message().contains(conflict) => (REFUSALS, Outcome::Refused),
        Ok(reply) if reply.status < 500 => {
            bail!(
                "a write of {name}: status {}: {}",
                reply.status,
                reply.message()
            )
        }
        _ => ("writes with an unknown outcome", Outcome::Unknown),
    };
    run.count(counted);
    Ok((to, outcome))
}
