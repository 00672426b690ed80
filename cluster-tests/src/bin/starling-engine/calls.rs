//! Helpers that all parts use to call a host.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use cluster_tests::hosts::{Background, Host, eventually};
use serde_json::json;

/// The timeout of every wait.
pub(crate) const LIMIT: Duration = Duration::from_secs(300);
/// Where a host's own registry listens.
pub(crate) const REGISTRY: &str = "127.0.0.1:5000";

/// Runs a shell's script inside of the host, where `docker` talks to its daemon.
pub(crate) fn shell(host: &Host, script: &str) -> Result<String> {
    let said = host.exec(&["bash", "-eo", "pipefail", "-c", script])?;
    let [out, error] = [&said.stdout, &said.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(said.status.success(), "{script}: {out}{error}");
    Ok(out.trim().to_owned())
}

/// Does `count` things on `threads` threads.
pub(crate) fn parallel<T: Send>(
    threads: usize,
    count: usize,
    work: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let share = &|first| {
        (first..count)
            .step_by(threads)
            .map(&work)
            .collect::<Result<Vec<T>>>()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads)
            .map(|first| scope.spawn(move || share(first)))
            .collect();
        let mut all = Vec::new();
        for thread in threads {
            all.extend(thread.join().map_err(|_| anyhow!("a thread panicked"))??);
        }
        Ok(all)
    })
}

/// Debian's registry at [`REGISTRY`], with its files in `storage`.
pub(crate) fn registry(host: &Host, storage: &Path) -> Result<Background> {
    let config = host.dir().join("registry.yml");
    let settings = json!({"version": "0.1", "storage": {"filesystem": {"rootdirectory": storage}}, "http": {"addr": REGISTRY}});
    std::fs::write(&config, settings.to_string())?;
    let registry = host.run(
        "registry",
        &["docker-registry", "serve", &config.to_string_lossy()],
    )?;
    eventually("the registry listens", LIMIT, || {
        host.in_network(|| Ok(std::net::TcpStream::connect(REGISTRY)?))
    })?;
    Ok(registry)
}
