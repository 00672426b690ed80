//! This host's CDI devices, for `/info` and the node's description.

use crate::host::Host;
use api_types::system::{DeviceInfo, Info, Runtime};
use engine::cdi::{Offer, Registry, Settings, Watch};
use node::Swarm;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The pause between a change and reading the files, so that a tool that deletes its file and writes it again does not
/// cost tasks their devices.
const SETTLE: Duration = Duration::from_secs(1);

pub(crate) struct Devices {
    settings: Settings,
    offer: Mutex<Offer>,
}

impl Devices {
    pub(crate) fn new(settings: Settings) -> Devices {
        let offer = Mutex::default();
        let devices = Devices { settings, offer };
        devices.refresh();
        devices
    }

    pub(crate) fn offer(&self) -> Offer {
        isolation::lock(&self.offer).clone()
    }

    /// Reads the files, and returns whether the offer has changed.
    fn refresh(&self) -> bool {
        let registry = Registry::read(&self.settings.spec_dirs);
        let before = self.offer();
        let now = registry.offer(&self.settings.configured_kinds, &before);
        let has_changed = now != before;
        *isolation::lock(&self.offer) = now;
        has_changed
    }

    /// Adds the directories, the devices and the broken files.
    pub(crate) fn add_to(&self, mut info: Info) -> Info {
        let directories = &self.settings.spec_dirs;
        let registry = Registry::read(directories);
        info.cdi_spec_dirs = Vec::from_iter(directories.iter().map(|it| it.display().to_string()));
        let device = |id| DeviceInfo {
            source: notation::cdi::DRIVER.into(),
            id,
        };
        info.discovered_devices = registry.names().into_iter().map(device).collect();
        // Development containers and other tools look for this runtime before they ask for a GPU.
        if registry.has_kind(notation::cdi::NVIDIA) {
            let runtime = Runtime {
                path: "starling".into(),
                ..Runtime::default()
            };
            info.runtimes.insert("nvidia".into(), runtime);
        }
        let warnings = registry.problems.iter().map(|it| format!("WARNING: {it}"));
        info.warnings.get_or_insert_default().extend(warnings);
        info
    }
}

/// Tells the managers when the devices change.
pub(crate) async fn follow(host: Arc<Host>, swarm: Swarm) {
    if let Err(error) = follow_until_error(host, swarm).await {
        tracing::warn!(%error, "services get new CDI devices only after a restart of the daemon");
    }
}

async fn follow_until_error(host: Arc<Host>, swarm: Swarm) -> std::io::Result<()> {
    loop {
        let watch = Watch::new(&host.devices.settings.spec_dirs);
        let reader = Arc::clone(&host);
        if isolation::plain::spawn_blocking(move || reader.devices.refresh()).await? {
            swarm.introduce_again();
        }
        watch?.changed().await?;
        tokio::time::sleep(SETTLE).await;
    }
}
