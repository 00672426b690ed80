//! A writer starts only with the leases of its volumes.

use super::{Found, Lease};
use crate::container::Container;
use crate::contents::FilesError;
use crate::engine::Engine;
use crate::error::StartError;
use crate::record::EXIT_NOT_STARTED;
use sandbox::{VolumeLease, boot_time};
use std::time::Duration;
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::{Instant, sleep_until};

/// How long a start waits for a lease. After a reboot, a daemon needs a few seconds to reach the swarm.
const LEASE_PATIENCE: Duration = Duration::from_secs(20);

fn failed(message: String) -> StartError {
    StartError::Failed {
        message,
        exit_code: EXIT_NOT_STARTED,
    }
}

impl Engine {
    /// Fails unless this host may write to the volume now. Blocks.
    pub(crate) fn check_lease(&self, name: &str) -> Result<(), FilesError> {
        let found = Found::at(&self.0.volumes.directory(name)?)?;
        let known = self.0.leases.known.borrow().get(name).copied();
        match found.map(|found| admit(name, found, known)) {
            Some(Ok(_)) => Ok(()),
            _ => Err(FilesError::Conflict(format!(
                "this host has no lease for volume {name}, which another host may take over: try again"
            ))),
        }
    }

    /// Waits until every volume that the container writes to has a lease or needs none.
    pub(crate) async fn await_leases(&self, container: &Container) -> Result<(), StartError> {
        let end = Instant::now() + LEASE_PATIENCE;
        let mut changes = self.0.leases.known.subscribe();
        let mut interrupt = container.interrupt.subscribe();
        loop {
            let error = match self.leases_of(container).await.map(drop) {
                Err(error @ StartError::NoLease(_)) => error,
                other => return other,
            };
            tokio::select! {
                _ = changes.changed() => {}
                _ = interrupt.changed() => return Err(error),
                () = sleep_until(end) => return Err(error),
            }
        }
    }

    /// The leases for the container's spec. None of them changes until the guard is dropped.
    pub(crate) async fn leases_of(
        &self,
        container: &Container,
    ) -> Result<(Vec<VolumeLease>, Option<OwnedRwLockReadGuard<()>>), StartError> {
        let (names, leases) = (self.written_by(container), &self.0.leases);
        if names.is_empty() {
            return Ok((Vec::new(), None));
        }
        let known = || {
            Vec::from_iter(
                names
                    .iter()
                    .map(|it| leases.known.borrow().get(it).copied()),
            )
        };
        loop {
            // The disk is read before `order` is locked, because renewals of leases wait for that lock.
            let (before, mut found) = (known(), Vec::new());
            for name in &names {
                let unknown = |error| {
                    failed(format!(
                        "cannot read the directory of volume {name}: {error}"
                    ))
                };
                found.push(self.in_volume(name, Found::at).await.map_err(unknown)?);
            }
            let order = leases.order.clone().read_owned().await;
            if known() == before {
                let all = names.iter().zip(found).zip(before);
                let all = all.filter_map(|((name, found), known)| Some(admit(name, found?, known)));
                return Ok((all.collect::<Result<_, _>>()?, Some(order)));
            }
        }
    }
}

fn admit(name: &str, found: Found, known: Option<Lease>) -> Result<VolumeLease, StartError> {
    match known {
        Some(Lease::Revoked) => Err(failed(format!(
            "another host has taken over volume {name}: run the container there"
        ))),
        Some(Lease::Unlimited) => Ok(found.lease(name, None)),
        _ if !found.is_leased => Ok(found.lease(name, None)),
        Some(Lease::Until(until)) if until > boot_time() => Ok(found.lease(name, Some(until))),
        _ => Err(StartError::NoLease(format!(
            "this host has no lease for volume {name}, which another host may take over"
        ))),
    }
}
