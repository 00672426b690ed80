//! The data roots of two hosts with protected stacks: `w1` runs them, and `m1` has their standbys.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use test_support::DEADLINE;

use super::{PAUSE, STORED_IMAGE, import_image};
use crate::hosts::registries::sh;
use crate::hosts::service::serves;
use crate::hosts::{Builder, Cluster, Host, eventually};

/// A stack for each kind of standby, named after that value of `--protect`.
pub const STACKS: [&str; 2] = ["sync", "rounds"];
/// The content of the file `row` in each stack's volume.
pub const ROW: &str = "written";
/// The content of the uploaded file `/app.ini`.
pub const SETTING: &str = "uploaded";

/// The two hosts.
pub fn hosts() -> Builder {
    super::one_host().workers(1)
}

/// The archive of a host's data root, beside the release's `VERSION.json`.
pub fn archive(seen: &Path, host: &str) -> PathBuf {
    seen.with_extension(format!("protected-{host}.tar.gz"))
}

/// Deploys the stacks, and waits until their standbys have [`ROW`].
pub fn fill(cluster: &Cluster) -> Result<()> {
    let [manager, worker] = ["m1", "w1"].map(|name| cluster.host(name));
    for host in [manager, worker] {
        import_image(&host.api())?;
    }
    let file = format!(
        "services: {{app: {{image: '{STORED_IMAGE}', command: [{PAUSE}], stop_signal: SIGKILL, volumes: [./data:/rows, ./app.ini:/app.ini]}}}}"
    );
    sh(
        manager,
        &format!(
            "mkdir app rows; echo {ROW} >rows/row; echo {SETTING} >app/app.ini; echo \"{file}\" >app/compose.yaml"
        ),
    )?;
    for stack in STACKS {
        let script = format!(
            "tar -C rows -c . | starling volume import --node w1 --label com.docker.stack.namespace={stack} {stack}_dir.data
             cd app; starling stack deploy --resolve-image never --protect={stack} {stack}"
        );
        sh(manager, &script)?;
        serves(&manager.api(), &format!("{stack}_app"), 1, DEADLINE)?;
    }
    have_standbys(manager, manager)
}

/// Waits until `standby` has a complete copy of each stack's volume.
pub fn have_standbys(manager: &Host, standby: &Host) -> Result<()> {
    eventually("each volume has a standby", DEADLINE, || {
        let claims = manager.api().get("/volumes?claims=1")?["Starling"]["Claims"].take();
        let is_ready = |claim: &&serde_json::Value| {
            let member = &claim["Standbys"]["Members"][0];
            let is_complete = match claim["Volume"] == "sync_dir.data" {
                true => member["InStep"] == true,
                false => member["Age"].is_u64(),
            };
            is_complete && member["Host"] == standby.name()
        };
        let ready = claims.as_array().into_iter().flatten().filter(is_ready);
        ensure!(ready.count() == STACKS.len(), "{claims}");
        Ok(())
    })
}
