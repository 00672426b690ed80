//! Conditions on real hosts: failing network shares, Docker's directories, a service manager, missing cgroup
//! controllers. All mounts are created in the test host's mount namespace. Needs root.

mod docker_names;
mod kernel;
mod old_processes;
mod service;
mod storage;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

fn on_a_host(test: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    test(cluster.host("m1"))
}

/// Runs a script in the host's directory and returns stdout and stderr. `$S` is our binary, and `$RUN` is
/// `$S run --network none`.
fn shell(host: &Host, script: &str) -> Result<String> {
    let (dir, binary) = (host.dir().display(), host.binary()?.display());
    let full_script = format!(
        "exec 2>&1; cd '{dir}'; export S='{binary}' IMAGE={IMAGE}; export RUN=\"$S run --network none\"\n{script}"
    );
    let limit = DEADLINE.as_secs().to_string();
    let ran = host.exec(&["timeout", &limit, "sh", "-ec", &full_script])?;
    let output = String::from_utf8_lossy(&ran.stdout).trim().to_owned();
    ensure!(ran.status.success(), "{script}: {}: {output}", ran.status);
    Ok(output)
}

/// Checks that a script succeeds and that its output contains the given text.
fn ensure_output(host: &Host, script: &str, expected: &str) -> Result<()> {
    let output = shell(host, script)?;
    ensure!(
        output.contains(expected),
        "{script}: no {expected:?} in: {output}"
    );
    Ok(())
}

/// Waits until a script succeeds.
fn wait_for_success(host: &Host, script: &str) -> Result<()> {
    eventually(script, DEADLINE, || shell(host, script)).map(drop)
}

#[test]
fn version_reports_both_dockers_and_starlings() -> Result<()> {
    on_a_host(|host| {
        let own = env!("CARGO_PKG_VERSION");
        let version = host.api().get("/version")?;
        assert_eq!(version["Version"], "29.0.0");
        assert_eq!(version["Platform"]["Name"], "Starling");
        assert_eq!(version["Components"][0]["Version"], own);
        assert_eq!(host.api().get("/info")?["ServerVersion"], own);
        assert_eq!(host.cli_words("version -f {{.Server.Version}}", &[])?, own);
        assert_eq!(host.cli(&["version"])?.matches(own).count(), 2);
        Ok(())
    })
}
