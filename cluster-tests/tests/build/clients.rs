//! Docker's own clients build images, through the classic API and through BuildKit.

mod buildx;
mod classic;
mod replay;

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{self, REGISTRY, sh};
use cluster_tests::hosts::{Background, Cluster, Host, IMAGE, eventually};
use nix::sys::signal::Signal;
use serde_json::json;
use test_support::DEADLINE;

const WEB: &str = "127.0.0.1:8000";
/// `me` with the password `secret`.
const USERS: &str = "me:$2b$04$vjOU8MJCq.f/8djx8LURkuKXDVq6JR8iLcg6zjg2UAb7x4qm9t2KW\n";

/// Starts the host `m1`, with the project `app` in its directory.
fn host_with_app() -> Result<Cluster> {
    let cluster = registries::one_host()?;
    cluster.load_image()?;
    write(
        cluster.host("m1"),
        &[
            (
                "app/Dockerfile",
                "FROM BASE\nARG WORD=none\nCOPY src /src\nRUN echo made-$WORD | tee /src/word\nCMD [\"sh\", \"-c\", \"cat /src/*\"]\n",
            ),
            ("app/.dockerignore", "**/*.log\n"),
            ("app/src/a", "one\n"),
            ("app/src/b.log", "ignored\n"),
            (
                "app/failing",
                "FROM BASE\nRUN echo $((6 * 7)) >&2; exit 7\n",
            ),
            ("app/endless", "FROM BASE\nRUN echo be''gun; sleep 98765\n"),
            (
                "app/secret",
                "FROM BASE AS work\nRUN --mount=type=secret,id=s mkdir -p /out/d && rev /run/secrets/s >/out/d/s && ln -s d/s /out/link\nFROM scratch\nCOPY --from=work /out /\n",
            ),
            ("password", "olleh\n"),
        ],
    )?;
    Ok(cluster)
}

/// Writes files into the host's directory. `BASE` is replaced by the test image.
fn write(host: &Host, files: &[(&str, &str)]) -> Result<()> {
    for (name, text) in files {
        let path = host.dir().join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(path, text.replace("BASE", IMAGE))?;
    }
    Ok(())
}

/// Checks that the script succeeds and prints each of `all` on stdout or stderr.
fn ensure_prints(host: &Host, script: &str, all: &[&str]) -> Result<()> {
    let output = sh(host, &format!("exec 2>&1\n{script}"))?;
    for expected in all {
        ensure!(
            output.contains(expected),
            "{script}: no {expected:?} in:\n{output}"
        );
    }
    Ok(())
}

/// Starts a registry that requires a password, and logs Docker's CLI in to it.
fn private_registry(host: &Host) -> Result<Background> {
    write(host, &[("users", USERS)])?;
    let settings =
        json!({"auth": {"htpasswd": {"realm": "test", "path": host.dir().join("users")}}});
    let registry = registries::registry(host, REGISTRY, settings)?;
    sh(host, "echo secret | docker login -u me --password-stdin $R")?;
    Ok(registry)
}

/// Creates the directory `www`, and serves it at [`WEB`].
fn web_server(host: &Host) -> Result<Background> {
    let www = sh(host, "mkdir www; realpath www")?;
    registries::serve(
        host,
        "web",
        WEB,
        &["busybox", "httpd", "-f", "-p", WEB, "-h", &www],
    )
}

/// Starts an endless build, signals its client in the middle of the step, and checks that nothing is left.
fn interrupt(host: &Host, build: &str, signal: Signal) -> Result<()> {
    let script = format!(
        "cd '{}'; exec env DOCKER_CONFIG=client {build} -f app/endless app",
        host.dir().display()
    );
    let mut client = host.follow(signal.as_str(), &["sh", "-c", &script])?;
    registries::logged(&client, "begun")?;
    wait_for_step(host, true)?;
    client.signal(signal)?;
    ensure!(!client.ended(DEADLINE)?.success());
    wait_for_step(host, false)
}

/// Waits until the step of `app/endless` is running, or is gone if `wanted` is false.
fn wait_for_step(host: &Host, wanted: bool) -> Result<()> {
    eventually("the endless step", DEADLINE, || {
        let found = sh(host, "grep -ls '9876[5]' /proc/[0-9]*/cmdline || true")?;
        ensure!(found.is_empty() != wanted, "processes: {found:?}");
        ensure!(
            host.api().get("/containers/json?all=1")? == json!([]) || wanted,
            "a container is left"
        );
        Ok(())
    })
}

/// The client of Debian 12, unpacked or installed. Version 20.10 is the last one with a built-in BuildKit client.
#[track_caller]
pub(crate) fn docker_20_10() -> Option<String> {
    let root = std::env::var("STARLING_DOCKERD").unwrap_or_default();
    let docker = format!("{root}/usr/bin/docker");
    let version = std::process::Command::new(&docker).arg("-v").output();
    if version.is_ok_and(|output| output.stdout.starts_with(b"Docker version 20.10")) {
        return Some(docker);
    }
    test_support::not_checked("docker-20.10", &format!("{docker} is not version 20.10"));
    None
}
