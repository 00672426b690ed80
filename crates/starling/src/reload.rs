//! Signals that do not stop the daemon. SIGHUP reloads the configuration, as in dockerd.

use crate::config::{self, Config};
use crate::host::Host;
use crate::log::Log;
use crate::notify::{self, DaemonState};
use anyhow::Context;
use api::events::{EventHub, event};
use api_types::StringMap;
use engine::Engine;
use node::Swarm;
use node::unix_nanos;
use notation::error::with_causes;
use std::ffi::OsString;
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Signals that terminate a process by default. Their handlers are installed first, to prevent that.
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

/// Applies a reloaded configuration to the daemon's components.
pub(crate) struct Reloader {
    /// The daemon's flags, which do not change and which locate the configuration file.
    pub(crate) args: Vec<OsString>,
    pub(crate) log: Log,
    pub(crate) host: Arc<Host>,
    pub(crate) engine: Engine,
    pub(crate) swarm: Swarm,
    pub(crate) events: EventHub,
}

impl Reloader {
    /// Handles the signals as long as the daemon runs.
    pub(crate) async fn run(self, mut signals: Signals) {
        let [one, two] = &mut signals.user;
        loop {
            let name = tokio::select! {
                Some(()) = signals.hangup.recv() => {
                    notify::report(DaemonState::Reloading);
                    match self.reload() {
                        Ok(()) => {}
                        Err(error) => tracing::error!(
                            error = with_causes(&*error),
                            "cannot reload the configuration; keeping the current one"
                        ),
                    }
                    notify::report(DaemonState::Ready);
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
        // Do this first, since it may fail.
        let images = self.engine.images();
        images.set_insecure_registries(&new.config.insecure_registries)?;
        images
            .registries()
            .set_mirrors(new.config.registry_mirrors.clone());
        self.log.set_level(&new.config.log_level);
        crate::log::set_json(new.config.json_log);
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
            "the configuration was reloaded"
        );
        let attributes = attributes(&new.config);
        self.host.set_config(new.config);
        if new.changed.contains(&"labels") {
            // The managers receive the labels when the agent opens a new session.
            self.swarm.introduce_again();
        }
        let id = self.host.id();
        let reloaded = event("daemon", "reload", id, attributes, "local", unix_nanos());
        self.events.publish(reloaded);
        Ok(())
    }
}

/// The attributes of the reload event, with dockerd's names.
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
