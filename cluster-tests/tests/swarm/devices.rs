//! CDI devices of a made-up vendor, whose cards are `/dev/zero` and `/dev/full`. Needs root and Docker's command line.

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, ids, running, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use test_support::DEADLINE;

/// Finds the root as NVIDIA's hooks do, and leaves there what it sees.
const HOOK: &str = r#"bundle=$(sed 's/.*"bundle":"\([^"]*\)".*/\1/')
root=$(sed 's/.*"path":"\([^"]*\)".*/\1/' "$bundle/config.json")
echo "hook $0 own=$OWN image=$FROM_IMAGE $(cat "$root/lib/acme.so")" > "$root/hooked"
readlink /proc/self/ns/mnt > "$root/namespace""#;

fn hook(script: &str) -> Value {
    let args = ["sh", "-c", script, "link"];
    json!({"hookName": "createContainer", "path": "/bin/sh", "args": args, "env": ["OWN=1", "PATH=/usr/bin:/bin"]})
}

/// Two cards, each under its index, its serial number and `all`.
fn cards(kind: &str, library: &Path) -> String {
    let node = |n: usize| {
        let host = ["/dev/zero", "/dev/full"][n];
        json!({"path": format!("/dev/acme{n}"), "hostPath": host})
    };
    let device = |name: &str, nodes: &[usize]| {
        let nodes = Vec::from_iter(nodes.iter().copied().map(node));
        json!({"name": name, "containerEdits": {"deviceNodes": nodes}})
    };
    let options = ["ro", "nosuid", "nodev", "bind"];
    json!({
        "cdiVersion": "0.7.0", "kind": kind,
        "devices": [device("0", &[0]), device("1", &[1]), device("SN-a", &[0]), device("SN-b", &[1]), device("all", &[0, 1])],
        "containerEdits": {
            "env": ["ACME=on"], "additionalGids": [77], "hooks": [hook(HOOK)],
            "mounts": [{"hostPath": library, "containerPath": "/lib/acme.so", "options": options}],
        },
    })
    .to_string()
}

#[test]
fn containers_and_tasks_get_cdi_devices() -> Result<()> {
    let story = Story::begin("devices");
    let top = tempfile::tempdir()?;
    let (specs, library) = (top.path().join("run/cdi"), top.path().join("library"));
    let cluster = story.step("1 manager", || {
        let flag = format!("--cdi-spec-dir={}", specs.display());
        Cluster::builder().managers(1).daemon_args(&[&flag]).start()
    })?;
    let host = cluster.host("m1");
    story.step("the files appear after the daemon has started", || {
        let said = host.docker_refuses(
            &format!("run --rm --network none --gpus all {IMAGE} true"),
            &[],
        )?;
        ensure!(said.contains("could not select device driver"), "{said}");
        std::fs::create_dir_all(&specs)?;
        std::fs::write(&library, "library")?;
        std::fs::write(specs.join("acme.json"), cards("acme.test/gpu", &library))?;
        std::fs::write(specs.join("broken.yaml"), "kind: [")?;
        let info = host.cli_words("info", &[])?;
        ensure!(info.contains("cdi: acme.test/gpu=SN-b"), "{info}");
        let warnings = host.docker_words("info --format {{.Warnings}}", &[])?;
        ensure!(warnings.contains("broken.yaml is ignored"), "{warnings}");
        Ok(())
    })?;
    story.step("the edits", || edits(host))?;
    story.step("hooks that fail or hang", || bad_hooks(host, &specs))?;
    story.step("Docker Compose", || compose(host))?;
    story.step("services", || services(host))?;
    story.step("NVIDIA's runtime", || {
        std::fs::write(specs.join("nvidia.json"), cards("nvidia.com/gpu", &library))?;
        let line = format!(
            "run --rm --network none --runtime nvidia -e NVIDIA_VISIBLE_DEVICES=1 {IMAGE} sh -c"
        );
        assert_eq!(
            host.docker_words(&line, &["echo /dev/acme*"])?.trim(),
            "/dev/acme1"
        );
        Ok(())
    })?;
    cluster.take_down()
}

fn edits(host: &Host) -> Result<()> {
    let script = "echo /dev/acme* $ACME $(id -G); head -c 3 /dev/acme1 | wc -c; cat /hooked; stat -c %a /hooked
        [ $(cat /namespace) = $(readlink /proc/self/ns/mnt) ] && echo inside
        grep acme.so /proc/mounts | grep -o ro,nosuid,nodev";
    let line = format!(
        "run --name c --network none --read-only -u 5:5 -e FROM_IMAGE=1 --device acme.test/gpu=1 {IMAGE} sh -c"
    );
    assert_eq!(
        host.docker_words(&line, &[script])?.trim(),
        "/dev/acme1 on 5 77\n3\nhook link own=1 image= library\n644\ninside\nro,nosuid,nodev"
    );
    // Both command lines send the same request, and inspect returns it.
    let rest = format!("--network none --gpus 2 --device acme.test/gpu=0 {IMAGE} sh -c");
    let show = ["echo /dev/acme*"];
    let theirs = host.docker_words(&format!("run --name theirs {rest}"), &show)?;
    let ours = host.cli_words(&format!("run --name ours {rest}"), &show)?;
    assert_eq!([theirs.trim(), ours.trim()], ["/dev/acme0 /dev/acme1"; 2]);
    for name in ["theirs", "ours"] {
        let format = ["{{json .HostConfig.DeviceRequests}}", name];
        let shown: Value = serde_json::from_str(&host.docker_words("inspect --format", &format)?)?;
        let expected = json!([
            {"Driver": "", "Count": 2, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}},
            {"Driver": "cdi", "Count": 0, "DeviceIDs": ["acme.test/gpu=0"], "Capabilities": null, "Options": {}},
        ]);
        assert_eq!(shown, expected, "{name}");
    }
    Ok(())
}

fn bad_hooks(host: &Host, specs: &Path) -> Result<()> {
    let mut hangs = hook("sleep 1000");
    hangs["timeout"] = json!(1);
    let numbers =
        json!({"path": "/dev/made", "type": "c", "major": 1, "minor": 5, "fileMode": 0o640});
    let file = json!({"cdiVersion": "0.7.0", "kind": "acme.test/odd", "devices": [
        {"name": "fails", "containerEdits": {"hooks": [hook("echo no driver >&2; exit 3")]}},
        {"name": "hangs", "containerEdits": {"hooks": [hangs]}},
        {"name": "numbers", "containerEdits": {"deviceNodes": [numbers]}},
    ]});
    std::fs::write(specs.join("odd.json"), file.to_string())?;
    let line = |name: &str| {
        format!(
            "run --rm --network none --device acme.test/odd={name} {IMAGE} stat -c %t:%T:%a /dev/made"
        )
    };
    for (name, why) in [
        ("fails", "exit status: 3: no driver"),
        ("hangs", "did not finish within 1 s"),
        ("typo", "unresolvable CDI devices acme.test/odd=typo"),
    ] {
        let said = host.docker_refuses(&line(name), &[])?;
        ensure!(said.contains(why), "{said}");
    }
    assert_eq!(host.docker_words(&line("numbers"), &[])?.trim(), "1:5:640");
    Ok(())
}

fn compose(host: &Host) -> Result<()> {
    let Ok(plugins) = std::env::var("STARLING_DOCKER_PLUGINS") else {
        test_support::not_checked(
            "docker-plugins",
            "STARLING_DOCKER_PLUGINS names no directory with docker-compose",
        );
        return Ok(());
    };
    let device =
        json!({"driver": "cdi", "device_ids": ["acme.test/gpu=SN-b"], "capabilities": ["gpu"]});
    let service = json!({
        "image": IMAGE, "network_mode": "none", "command": ["sh", "-c", "echo /dev/acme*"],
        "deploy": {"resources": {"reservations": {"devices": [device]}}},
    });
    let file = host.dir().join("compose.json").display().to_string();
    std::fs::write(
        &file,
        json!({"name": "p", "services": {"s": service}}).to_string(),
    )?;
    let program = format!("{plugins}/docker-compose");
    let theirs = host.exec(&[&program, "-f", &file, "run", "-T", "--rm", "s"])?;
    ensure!(theirs.stdout == b"/dev/acme1\n", "{theirs:?}");
    let ours = host.cli(&["compose", "-f", &file, "run", "-T", "--rm", "s"])?;
    assert_eq!(ours.trim(), "/dev/acme1");
    Ok(())
}

fn services(host: &Host) -> Result<()> {
    let api = &host.api();
    let script = format!("echo /dev/acme*; {RUN_UNTIL_STOPPED}");
    let create = |flags: &str| {
        format!("service create -d --no-resolve-image --update-monitor 1ms {flags} {IMAGE} sh -c")
    };
    let seen_by = |service: &str, count: usize| {
        eventually("the tasks show their devices", DEADLINE, || {
            let mut seen = BTreeSet::new();
            for task in running(api, service)? {
                let container = task["Status"]["ContainerStatus"]["ContainerID"].as_str();
                let said = host.docker_words("logs", &[container.unwrap_or_default()])?;
                seen.extend(said.lines().next().map(str::to_owned));
            }
            ensure!(seen.len() == count, "{seen:?}");
            Ok(Vec::from_iter(seen))
        })
    };
    host.docker_words(
        &create("--name two --replicas 2 --generic-resource acme.test/gpu=1"),
        &[&script],
    )?;
    let before = ids(&settled(api, "two", 2, DEADLINE)?);
    assert_eq!(seen_by("two", 2)?, ["/dev/acme0", "/dev/acme1"]);

    host.cli_words(
        &create("--name whole --gpus driver=acme.test,all"),
        &[&script],
    )?;
    // Docker's client keeps the request.
    host.docker_words("service update -d --label-add a=b whole", &[])?;
    host.docker_words("service update -d --force two", &[])?;
    eventually("the cards go to the replacements", DEADLINE, || {
        let now = ids(&running(api, "two")?);
        ensure!(now.len() == 2 && now.is_disjoint(&before), "{now:?}");
        let listed = host.docker_words("service ps --no-trunc whole", &[])?;
        ensure!(
            listed.contains("needs the device acme.test/gpu=all"),
            "{listed}"
        );
        Ok(())
    })?;
    assert_eq!(seen_by("two", 2)?, ["/dev/acme0", "/dev/acme1"]);
    host.docker_words("service rm two", &[])?;
    assert_eq!(seen_by("whole", 1)?, ["/dev/acme0 /dev/acme1"]);
    Ok(())
}
