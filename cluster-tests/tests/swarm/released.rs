//! Data roots of released versions open without loss. Each archive in `data/` is a data root that a released binary
//! wrote, stored beside what its API returned. Needs root.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{force_update, serves, serving, settled, summary};
use cluster_tests::hosts::stored::{self, VOLUME, VOLUME_FILE};
use cluster_tests::hosts::{Daemon, Story, eventually};
use test_support::{DEADLINE, released};

#[test]
fn the_data_root_of_0_1_0_opens_whole() -> Result<()> {
    open_recorded("0.1.0")
}

#[test]
fn the_data_root_of_0_2_0_opens_whole() -> Result<()> {
    open_recorded("0.2.0")
}

/// The data roots that come with the releases have more: real programs, a stack, a built image.
#[test]
fn each_release_and_this_version_see_the_same_in_its_data_root() -> Result<()> {
    for version in ["0.1.0", "0.2.0"] {
        let [Some(binary), Some(archive)] =
            ["starling", "data.tar"].map(|name| released(version, name))
        else {
            continue;
        };
        let seen_by = |daemon: Daemon| {
            let cluster = stored::one_host()
                .daemon(daemon)
                .without_swarm()
                .without_start()
                .start()?;
            let host = cluster.host("m1");
            let mut tar = Command::new("tar");
            tar.args(["--xattrs", "--xattrs-include=*", "-xpf"])
                .arg(&archive);
            ensure!(tar.arg("-C").arg(host.dir()).status()?.success(), "{tar:?}");
            host.start()?;
            cluster.wait_all_ready()?;
            let seen = stored::seen(&host.api())?;
            serves(&host.api(), "web", 2, DEADLINE)?;
            cluster.take_down().map(|()| seen)
        };
        let before = seen_by(Daemon::Starling {
            binary,
            args: Vec::new(),
        })?;
        let differences = stored::differences(&before, &seen_by(Daemon::starling()?)?, "");
        ensure!(
            differences.is_empty(),
            "{version}: {}",
            differences.join("\n")
        );
    }
    Ok(())
}

fn open_recorded(version: &str) -> Result<()> {
    let expected = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("data/{version}.json"));
    let story = Story::begin(&format!("the data root of {version}"));
    let cluster = stored::one_host().without_swarm().without_start().start()?;
    let host = cluster.host("m1");
    stored::unpack(&expected.with_extension("tar.gz"), &host.dir().join("data"))?;
    story.step("the data root opens with all its objects", || {
        host.start()?;
        cluster.wait_all_ready()?;
        let before = serde_json::from_slice(&fs::read(&expected)?)?;
        let differences = stored::differences(&before, &stored::seen(&host.api())?, "");
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        let kept = host.dir().join("data/volumes").join(VOLUME).join("_data");
        ensure!(fs::read(kept.join(VOLUME_FILE))? == b"kept\n");
        if before.get("containers").is_some() {
            host.cli_words("start ended", &[])?;
            ensure!(host.cli_words("wait ended", &[])?.trim() == "0");
        }
        Ok(())
    })?;
    story.step("its services run again, and are updated", || {
        settled(&host.api(), "web", 2, DEADLINE)?;
        eventually("the global service runs", DEADLINE, || {
            let count = serving(&host.api(), "each")?.len();
            ensure!(count == 1, "{}", summary(&host.api(), "each")?);
            Ok::<_, anyhow::Error>(())
        })?;
        force_update(&host.api(), "web")?;
        eventually("the update is over", DEADLINE, || {
            let web = host.api().get("/services/web")?;
            let state = &web["UpdateStatus"]["State"];
            ensure!(state == "completed", "{state}");
            Ok::<_, anyhow::Error>(())
        })?;
        serves(&host.api(), "web", 2, DEADLINE).map(drop)
    })?;
    story.step("it opens again after a crash", || {
        host.crash()?;
        host.start()?;
        settled(&host.api(), "web", 2, DEADLINE).map(drop)
    })?;
    cluster.take_down()
}
