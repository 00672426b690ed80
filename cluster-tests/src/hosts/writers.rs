//! Clients that write continuously during a test, and remember which writes were acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::api::Api;
use super::cluster::Cluster;
use super::service::Service;
use super::wait::eventually;

/// Clients that write at the same time.
const CLIENTS: usize = 4;
/// One write; what takes longer is given up, with an unknown result.
const WRITE_LIMIT: Duration = Duration::from_secs(2);

/// Clients that create services without replicas, each through one manager after the other.
pub struct Writers {
    stop: Arc<AtomicBool>,
    has_written: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<String>>>,
}

impl Writers {
    /// Starts them; the names of their services begin with `prefix`.
    pub fn start(cluster: &Cluster, prefix: &str) -> Writers {
        Writers::paced(cluster, prefix, Duration::ZERO)
    }

    /// Starts clients that pause after each write. Without a pause, they take all of the CPU.
    pub fn paced(cluster: &Cluster, prefix: &str, pause: Duration) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let has_written = Arc::new(AtomicBool::new(false));
        let managers: Vec<Api> = cluster
            .managers()
            .map(|host| host.api().within(WRITE_LIMIT))
            .collect();
        let threads = (0..CLIENTS).map(|client| {
            let (stop, managers) = (Arc::clone(&stop), managers.clone());
            let prefix = format!("{prefix}-w{client}");
            let has_written = Arc::clone(&has_written);
            std::thread::spawn(move || {
                write_until(&stop, &has_written, &managers, client, &prefix, pause)
            })
        });
        Writers {
            threads: threads.collect(),
            stop,
            has_written,
        }
    }

    /// Waits until a write has been acknowledged.
    pub fn under_way(self, limit: Duration) -> Result<Writers> {
        eventually("a write is acknowledged", limit, || {
            ensure!(self.has_written.load(Ordering::Relaxed), "none yet");
            Ok(())
        })?;
        Ok(self)
    }

    /// Stops them and returns the names whose creation was acknowledged.
    pub fn stop(self) -> Result<BTreeSet<String>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut acknowledged = BTreeSet::new();
        for thread in self.threads {
            let names = thread.join();
            acknowledged.extend(names.map_err(|_| anyhow!("a client panicked"))?);
        }
        ensure!(
            !acknowledged.is_empty(),
            "no write was acknowledged: there is nothing to check"
        );
        Ok(acknowledged)
    }
}

fn write_until(
    stop: &AtomicBool,
    has_written: &AtomicBool,
    managers: &[Api],
    client: usize,
    prefix: &str,
    pause: Duration,
) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for (count, api) in managers.iter().cycle().skip(client).enumerate() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("{prefix}-{count}");
        if Service::named(&name).replicas(0).create(api).is_ok() {
            acknowledged.push(name);
            has_written.store(true, Ordering::Relaxed);
        }
        std::thread::sleep(pause);
    }
    acknowledged
}

/// Names of all services.
pub fn service_names(api: &Api) -> Result<BTreeSet<String>> {
    let services = api.get("/services")?;
    let name = |service: &Value| Some(service["Spec"]["Name"].as_str()?.to_owned());
    Ok(services
        .as_array()
        .context("not a list")?
        .iter()
        .filter_map(name)
        .collect())
}

/// Waits until each manager knows all of these services.
pub fn all_there(cluster: &Cluster, names: &BTreeSet<String>, limit: Duration) -> Result<()> {
    for host in cluster.managers() {
        eventually(
            &format!("{} has every acknowledged write", host.name()),
            limit,
            || {
                let there = service_names(&host.api())?;
                let missing: Vec<_> = names.difference(&there).collect();
                ensure!(missing.is_empty(), "{} missing: {missing:?}", missing.len());
                Ok::<_, anyhow::Error>(())
            },
        )?;
    }
    Ok(())
}
