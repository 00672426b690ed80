//! Mock daemons, and what else the tests of a run need.

#[allow(dead_code, reason = "it is shared with the tests of the CLI")]
#[path = "../../cli/tests/commands/daemon/mod.rs"]
mod daemon;

pub(crate) use daemon::{Daemon, MockResponse, error, json};

use crate::MigrateArgs;
use clap::{Args, Command, FromArgMatches};
use client::{Client, Host};
use console::Console;
use console::session::Session;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicUsize, Ordering};
use test_support::Output;

pub(crate) fn of<T: DeserializeOwned>(value: serde_json::Value) -> T {
    api_types::from_json(value.to_string().as_bytes()).unwrap()
}

/// The command's arguments, with these words after `--from`.
pub(crate) fn args(words: &str) -> MigrateArgs {
    let command = MigrateArgs::augment_args(Command::new("migrate"));
    let line = format!("migrate --from old {words}");
    MigrateArgs::from_arg_matches(&command.get_matches_from(line.split_whitespace())).unwrap()
}

/// `answer` gets the path of each request, without its query.
pub(crate) fn start(answer: impl Fn(&str) -> MockResponse + Send + 'static) -> Daemon {
    with_requests(move |_, path| answer(path.split('?').next().unwrap()))
}

/// `answer` gets the method of each request, and its path with the query.
pub(crate) fn with_requests(
    answer: impl Fn(&str, &str) -> MockResponse + Send + 'static,
) -> Daemon {
    static STARTED: AtomicUsize = AtomicUsize::new(0);
    let name = format!("migrate{}", STARTED.fetch_add(1, Ordering::Relaxed));
    daemon::start(&name, move |it| answer(&it.method, &it.path))
}

impl Daemon {
    pub(crate) fn host(&self) -> Host {
        Host::parse(&format!("unix://{}", self.socket.display())).unwrap()
    }

    pub(crate) fn session(&self, output: &Output) -> Session {
        Session {
            client: Client::new(self.host(), None),
            console: Console::new(output.clone(), output.clone()),
            config: None,
        }
    }
}

/// The archive of a volume that has one file with this content, or no file if that is empty.
pub(crate) fn tar(content: &str) -> Vec<u8> {
    let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(content.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    if !content.is_empty() {
        tar.append_data(&mut header, "file", content.as_bytes())
            .unwrap();
    }
    tar.into_inner().unwrap()
}

/// What a daemon has under a volume's name: the content for [`tar`], or the status of a refusal.
pub(crate) type Files = Result<&'static str, u16>;

pub(crate) const ABSENT: Files = Err(404);

pub(crate) fn archive(files: Files) -> MockResponse {
    match files {
        Ok(content) => MockResponse {
            body: tar(content),
            ..json("")
        },
        Err(status) => error(status, "refused"),
    }
}
