//! Signals that do not end the daemon: SIGHUP makes it read its settings again, as dockerd does.

use crate::causes::told;
use crate::config::{self, Config};
use crate::glue::host::{Host, unix_nanos};
use crate::log::Log;
use crate::notify::{self, Standing};
use anyhow::Context;
use api::events::{EventHub, event};
use api_types::StringMap;
use engine::Engine;
use manager::Swarm;
use std::ffi::OsString;
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals whose default is to end a process. Made first of all, so that none of them does.
pub(crate) struct Signals {
    hangup: Signal,
    user: [Signal; 2],
}

impl Signals {
    pub(crate) fn listen() -> anyhow::Result<Signals> {
        let listen = |kind| signal(kind).context("cannot listen for signals");
        Ok(Signals {
            hangup: listen(SignalKind::hangup())?,
            user: [
                listen(SignalKind::user_defined1())?,
                listen(SignalKind::user_defined2())?,
            ],
        })
    }
}

/// What settings are for.
pub(crate) struct Reloader {
    /// Flags, which stay, and where the file is.
    pub(crate) args: Vec<OsString>,
    pub(crate) log: Log,
    pub(crate) host: Arc<Host>,
    pub(crate) engine: Engine,
    pub(crate) swarm: Swarm,
    pub(crate) events: EventHub,
}

impl Reloader {
    /// Follows the signals as long as the daemon runs.
    pub(crate) async fn run(self, mut signals: Signals) {
        let [one, two] = &mut signals.user;
        loop {
            let name = tokio::select! {
                Some(()) = signals.hangup.recv() => {
                    notify::tell(Standing::Reloading);
                    match self.reload() {
                        Ok(()) => {}
                        Err(error) => tracing::error!(
                            error = told(&error),
                            "the settings cannot be read again; those in force stay"
                        ),
                    }
                    notify::tell(Standing::Ready);
                    continue;
                }
                Some(()) = one.recv() => "SIGUSR1",
                Some(()) = two.recv() => "SIGUSR2",
                else => return,
            };
            tracing::info!(
                "{name} does nothing here: SIGHUP reloads the settings, and `starling info` shows the daemon's state"
            );
        }
    }

    fn reload(&self) -> anyhow::Result<()> {
        let next = config::read_again(&self.args)?;
        let new = config::reload(&self.host.config(), next);
        // First, since it may be refused.
        let images = self.engine.images();
        images.set_insecure_registries(&new.config.insecure_registries)?;
        images
            .registries()
            .set_mirrors(new.config.registry_mirrors.clone());
        self.log.set_level(&new.config.log_level);
        self.engine.set_defaults(new.config.defaults.clone());
        for warning in &new.config.warnings {
            tracing::warn!("{warning}");
        }
        if !new.later.is_empty() {
            tracing::warn!(
                settings = new.later.join(", "),
                "these settings have changed, and need a restart of the daemon"
            );
        }
        tracing::info!(
            changed = new.changed.join(", "),
            "the settings were read again"
        );
        let attributes = attributes(&new.config);
        self.host.set_config(new.config);
        if new.changed.contains(&"labels") {
            // The managers hear of them when the agent introduces itself.
            self.swarm.introduce_again();
        }
        let id = self.host.id();
        let reloaded = event("daemon", "reload", id, attributes, "local", unix_nanos());
        self.events.publish(reloaded);
        Ok(())
    }
}

/// As dockerd names them in its event.
fn attributes(config: &Config) -> StringMap {
    let list = |all: &mut dyn Iterator<Item = String>| {
        let all: Vec<String> = all.collect();
        serde_json::to_string(&all).unwrap_or_default()
    };
    let labels = &mut config.labels.iter().map(|(k, v)| format!("{k}={v}"));
    let registries = &mut config.insecure_registries.iter().cloned();
    let mirrors = &mut config.registry_mirrors.iter().map(ToString::to_string);
    StringMap::from([
        ("name".to_owned(), engine::host::hostname()),
        (
            "debug".to_owned(),
            (config.log_level == "debug").to_string(),
        ),
        ("labels".to_owned(), list(labels)),
        ("insecure-registries".to_owned(), list(registries)),
        ("registry-mirrors".to_owned(), list(mirrors)),
        ("live-restore".to_owned(), "true".to_owned()),
    ])
}
