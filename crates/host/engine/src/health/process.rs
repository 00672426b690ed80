//! Records which process is a container's health probe, so that the container's resolver can recognize its queries.

use crate::engine::{Container, Engine};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProbeProcess {
    #[default]
    None,
    /// It may be running already, but the supervisor's answer has not arrived.
    Starting,
    Running(i32),
}

/// One probe, until this is dropped.
pub(super) struct Probing<'a>(&'a Container);

impl Probing<'_> {
    pub(super) fn begin(container: &Container) -> Probing<'_> {
        container.probe_process.send_replace(ProbeProcess::Starting);
        Probing(container)
    }

    pub(super) fn runs_as(&self, pid: i32) {
        self.0
            .probe_process
            .send_replace(ProbeProcess::Running(pid));
    }
}

impl Drop for Probing<'_> {
    fn drop(&mut self) {
        self.0.probe_process.send_replace(ProbeProcess::None);
    }
}

impl Engine {
    /// The PID of the container's health probe, if one is running. It is also the ID of the probe's session. A probe that
    /// is being started is awaited, at most for its timeout.
    pub async fn running_probe(&self, id: &str) -> Option<i32> {
        let mut process = self.0.get(id)?.probe_process.subscribe();
        let known = process.wait_for(|it| *it != ProbeProcess::Starting).await;
        match *known.ok()? {
            ProbeProcess::Running(pid) => Some(pid),
            ProbeProcess::None | ProbeProcess::Starting => None,
        }
    }
}
