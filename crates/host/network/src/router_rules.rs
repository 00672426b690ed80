//! Installs the nftables table that confines the router, and restores it after external changes.

use crate::PlaneError;
use crate::kernel::{Changed, Changes, KernelError, Namespace};
use crate::nft::{ROUTER_TABLE, confine_router};
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// The pause after a repair, which limits the work if another program keeps removing the table.
const REST: Duration = Duration::from_millis(50);
/// The delay before a failed repair is repeated. It is short, because the router is not confined meanwhile.
const RETRY: Duration = Duration::from_secs(1);

/// The rules by which sockets of [`model::route::ROUTER_UID`] in the host's network namespace may answer connections,
/// but open them only into the ingress network. Without that network they can open none.
///
/// Dropping this value ends the repairs and leaves the rules in force.
pub struct RouterRules {
    table: RouterTable,
    repairs: Option<AbortOnDropHandle<()>>,
}

#[derive(Clone)]
struct RouterTable {
    host: Namespace,
    /// Locked during each write, so that a late repair cannot undo the removal.
    is_wanted: Arc<Mutex<bool>>,
}

impl RouterRules {
    /// Changes nothing yet. The calling thread's network namespace is used as the host's.
    ///
    /// # Errors
    /// When that namespace cannot be opened.
    pub fn new() -> Result<RouterRules, KernelError> {
        let table = RouterTable {
            host: Namespace::current()?,
            is_wanted: Arc::default(),
        };
        Ok(RouterRules {
            table,
            repairs: None,
        })
    }

    /// Puts the rules in force and keeps them so. A repeated call does nothing.
    ///
    /// # Errors
    /// When the kernel refuses them. Do not start a router then.
    pub async fn install(&mut self) -> Result<(), PlaneError> {
        if self.repairs.is_none() {
            // Subscribe first, so that no change after the write is missed.
            let changes = Changes::of(&self.table.host, ROUTER_TABLE).await?;
            self.table.write(Some(true)).await?;
            let repairs = isolation::plain::spawn(repair(self.table.clone(), changes));
            self.repairs = Some(AbortOnDropHandle::new(repairs));
        }
        Ok(())
    }

    /// Removes the rules, also those of an earlier daemon. Call this once no router runs.
    ///
    /// # Errors
    /// When nftables cannot be used.
    pub async fn remove(&mut self) -> Result<(), PlaneError> {
        self.repairs = None;
        self.table.write(Some(false)).await
    }
}

impl RouterTable {
    /// Writes or removes the table as `wanted`, or else as last wanted.
    async fn write(&self, wanted: Option<bool>) -> Result<(), PlaneError> {
        let is_wanted = Arc::clone(&self.is_wanted);
        let write = move || {
            let mut is_wanted = isolation::lock(&is_wanted);
            *is_wanted = wanted.unwrap_or(*is_wanted);
            confine_router(*is_wanted)
        };
        Ok(self.host.run(write).await??)
    }
}

async fn repair(table: RouterTable, changes: Changes) {
    loop {
        let rest = match changes.next().await {
            Ok(Changed::Devices | Changed::Entries) => continue,
            Ok(Changed::Filter) => {
                tracing::warn!(
                    "another program changed the router's nftables rules: restoring them"
                );
                metrics::RECORDED.network_repairs.inc();
                REST
            }
            // After an error, anything may have changed.
            Err(_) => RETRY,
        };
        while let Err(error) = table.write(None).await {
            tracing::warn!(
                error = &error as &dyn Error,
                "cannot restore the rules that confine the router"
            );
            sleep(RETRY).await;
        }
        sleep(rest).await;
    }
}
