//! What real hosts have: shares that fail, Docker's directories, a service manager, kernels without a controller. All mounts are
//! made in the mount namespace of the test's host. Needs root.

mod kernel;
mod service;
mod storage;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

fn on_a_host(test: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    test(cluster.host("m1"))
}

/// Runs a script inside of the host, in its directory, and returns both streams. `$S` is our binary, and `$RUN` the beginning
/// of a `run` without a network.
fn shell(host: &Host, script: &str) -> Result<String> {
    let (dir, binary) = (host.dir().display(), host.binary()?.display());
    let whole = format!(
        "exec 2>&1; cd '{dir}'; export S='{binary}' IMAGE={IMAGE}; export RUN=\"$S run --network none\"\n{script}"
    );
    let limit = DEADLINE.as_secs().to_string();
    let ran = host.exec(&["timeout", &limit, "sh", "-ec", &whole])?;
    let said = String::from_utf8_lossy(&ran.stdout).trim().to_owned();
    ensure!(ran.status.success(), "{script}: {}: {said}", ran.status);
    Ok(said)
}

/// A script succeeds, and says this among other things.
fn says(host: &Host, script: &str, words: &str) -> Result<()> {
    let said = shell(host, script)?;
    ensure!(said.contains(words), "{script}: no {words:?} in: {said}");
    Ok(())
}

/// Waits until a script succeeds.
fn until(host: &Host, script: &str) -> Result<()> {
    eventually(script, DEADLINE, || shell(host, script)).map(drop)
}

#[test]
fn clients_see_a_version_of_docker_and_users_our_own() -> Result<()> {
    on_a_host(|host| {
        let own = env!("CARGO_PKG_VERSION");
        let version = host.api().get("/version")?;
        assert_eq!(version["Version"], "28.2.0");
        assert_eq!(version["Platform"]["Name"], "Starling");
        assert_eq!(version["Components"][0]["Version"], own);
        assert_eq!(host.api().get("/info")?["ServerVersion"], own);
        assert_eq!(host.cli_words("version -f {{.Server.Version}}", &[])?, own);
        assert_eq!(host.cli(&["version"])?.matches(own).count(), 2);
        Ok(())
    })
}
