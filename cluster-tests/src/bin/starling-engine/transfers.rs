//! What moving bytes costs.

use anyhow::{Result, ensure};
use cluster_tests::hosts::IMAGE;

use crate::calls::{REGISTRY, registry, shell};
use crate::measure::Turn;

/// Lines that a container writes as fast as it can.
const LINES: usize = 1_000_000;

pub(crate) fn images(turn: &mut Turn<'_>) -> Result<()> {
    let host = turn.host;
    let full = registry(host, &turn.options.registry)?;
    let pull = |tag: &str| shell(host, &format!("docker pull {REGISTRY}/large:{tag}"));
    let remove = |tag: &str| shell(host, &format!("docker rmi {REGISTRY}/large:{tag}"));
    let zstd = "pull 500 MB in 20 layers, zstd";
    match turn.time(zstd, 1, || pull("zstd")) {
        Ok(_) => drop(remove("zstd")?),
        // dockerd reads it from version 23 on.
        Err(_) => turn.note(zstd, "fails".into()),
    }
    turn.time("pull 500 MB in 20 layers, gzip", 1, || pull("gzip"))?;
    full.stop()?;
    let storage = host.dir().join("pushed");
    let empty = registry(host, &storage)?;
    turn.time("push it", 1, || {
        shell(host, &format!("docker push {REGISTRY}/large:gzip"))
    })?;
    empty.stop()?;
    std::fs::remove_dir_all(storage)?;
    remove("gzip").map(drop)
}

pub(crate) fn streams(turn: &mut Turn<'_>) -> Result<()> {
    let host = turn.host;
    let shell = |script: &str| shell(host, &format!("cd {}; {script}", host.dir().display()));
    shell(&format!(
        "head -c 1000000000 /dev/urandom >in; docker run -d --name files {IMAGE} sleep 1000"
    ))?;
    turn.time("docker cp of 1 GB, in", 1, || {
        shell("docker cp in files:/file")
    })?;
    turn.time("docker cp of 1 GB, out", 1, || {
        shell("docker cp files:/file out")
    })?;
    shell("cmp in out; rm in out; docker rm -f files")?;
    let follow = format!(
        "docker logs -f $(docker run -d --name lines --log-opt max-size=1g {IMAGE} seq {LINES}) | wc -l"
    );
    let lines = turn.time("docker logs -f, 1,000,000 lines", 1, || shell(&follow))?;
    ensure!(lines == LINES.to_string(), "{lines} lines came");
    shell("docker rm -f lines").map(drop)
}
