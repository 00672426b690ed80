//! `inspect` returns what was asked for, and what a task has. Needs root.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, settled, tasks};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

#[test]
fn inspect_returns_what_was_asked_for() -> Result<()> {
    let story = Story::begin("inspect");
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    story.step("a container", || container(host))?;
    story.step("a new swarm has an ingress network", || ingress(host))?;
    story.step("networks and volumes", || networks_and_volumes(host))?;
    story.step("a task's address and ports", || running_task(host))?;
    story.step("a task that cannot start", || failed_task(host))?;
    cluster.take_down()
}

/// Checks that `shown` has all fields of `sent`.
fn ensure_echoed(sent: &Value, shown: &Value) -> Result<()> {
    for (name, value) in sent.as_object().context("no object")? {
        ensure!(
            shown[name] == *value,
            "{name}: {}, not {value}",
            shown[name]
        );
    }
    Ok(())
}

fn container(host: &Host) -> Result<()> {
    let create = "create --name c --init=false --runtime runc --log-opt max-size=1m --isolation default \
                  --volume-driver other -w /tmp/";
    host.docker_words(create, &[IMAGE, "true"])?;
    let shown = host.api().get("/containers/c/json")?;
    ensure_echoed(&json!({"WorkingDir": "/tmp/"}), &shown["Config"])?;
    let sent = json!({
        "Init": false, "Runtime": "runc", "Isolation": "default", "VolumeDriver": "other", "CgroupParent": "",
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}},
    });
    ensure_echoed(&sent, &shown["HostConfig"])
}

fn ingress(host: &Host) -> Result<()> {
    host.docker_words(
        &format!("swarm init --advertise-addr {}", host.address()),
        &[],
    )?;
    let subnet = || {
        host.docker_words(
            "network inspect ingress -f",
            &["{{(index .IPAM.Config 0).Subnet}}"],
        )
    };
    ensure!(subnet()?.trim() == "10.255.0.0/16");
    host.docker_words(
        "network create -d overlay --ingress --subnet 10.255.0.0/24 ingress",
        &[],
    )?;
    ensure!(subnet()?.trim() == "10.255.0.0/24");
    let again = host.docker_refuses("network create -d overlay --ingress other", &[])?;
    ensure!(again.contains("already present"), "{again}");
    host.docker_words("network rm ingress", &[]).map(drop)
}

fn networks_and_volumes(host: &Host) -> Result<()> {
    let api = host.api();
    let v4 = |net: u8| json!({"Subnet": format!("10.{net}.0.0/16"), "IPRange": format!("10.{net}.1.0/24"), "Gateway": format!("10.{net}.0.9")});
    let mut reserving = v4(82);
    reserving["AuxiliaryAddresses"] = json!({"router": "10.82.1.7"});
    let v6 = json!({"Subnet": "fd81::/64", "Gateway": "fd81::1"});
    for (name, driver, scope, pools, options, warning) in [
        (
            "four",
            "bridge",
            "local",
            json!([v4(81), v6]),
            json!(null),
            "not used without --ipv6",
        ),
        (
            "tuned",
            "bridge",
            "local",
            json!([reserving]),
            json!({"a": "b"}),
            "has no effect",
        ),
        ("over", "overlay", "swarm", json!([v4(83)]), json!(null), ""),
    ] {
        let mut sent = json!({
            "Name": name, "Driver": driver, "Scope": scope, "EnableIPv4": true, "EnableIPv6": false, "Internal": true,
            "Attachable": true, "Ingress": false, "ConfigOnly": false, "ConfigFrom": {"Network": ""}, "Labels": {"a": "b"},
            "IPAM": {"Driver": "default", "Options": options, "Config": pools},
            "Options": {"com.docker.network.driver.mtu": "1400"},
        });
        if driver == "overlay" {
            sent["Options"]["com.docker.network.driver.overlay.vxlanid_list"] = json!("5000");
        }
        let made = api.post("/networks/create", &sent)?;
        ensure!(made["Warning"].to_string().contains(warning), "{made}");
        ensure_echoed(&sent, &api.get(&format!("/networks/{name}"))?)?;
    }
    let refusal = host.docker_refuses("create --network four --ip6 fd81::5", &[IMAGE, "true"])?;
    ensure!(refusal.contains("create it with --ipv6"), "{refusal}");
    for (line, words) in [
        ("network create --config-only a", "--config-only"),
        ("network create --ipam-driver x a", "--ipam-driver"),
    ] {
        let refusal = host.docker_refuses(line, &[])?;
        ensure!(refusal.contains(words), "{refusal}");
    }

    let options = json!({"type": "tmpfs", "device": "tmpfs", "o": "size=1m"});
    let mut sent =
        json!({"Name": "rows", "Driver": "local", "Labels": {"a": "b"}, "DriverOpts": options});
    api.post("/volumes/create", &sent)?;
    sent["Options"] = sent["DriverOpts"].take();
    ensure_echoed(&sent, &api.get("/volumes/rows")?)
}

fn running_task(host: &Host) -> Result<()> {
    let api = host.api();
    let spec = json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {
            "Image": IMAGE, "Command": ["httpd", "-f", "-h", "/etc"], "StopSignal": "SIGKILL",
            "Privileges": {"SELinuxContext": {"Type": "container_runtime_t"}},
        }},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8190, "PublishMode": "host"}]},
    });
    for (query, field) in [("?dryRun=true", "Notes"), ("", "Warnings")] {
        let answer = api.post(&format!("/services/create{query}"), &spec)?;
        ensure!(
            answer[field].to_string().contains("SELinux label"),
            "{answer}"
        );
    }
    let task = settled(&api, "web", 1, DEADLINE)?.remove(0);
    let id = task["Status"]["ContainerStatus"]["ContainerID"].as_str();
    let id = id.context("no container")?;
    let ports = host.docker_words("port", &[id])?;
    ensure!(ports.trim() == "80/tcp -> 0.0.0.0:8190", "{ports}");
    let listed = host.docker_words("ps --format {{.Ports}}", &[])?;
    ensure!(listed.trim() == "0.0.0.0:8190->80/tcp", "{listed}");
    let address = host.docker_words(
        "inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}}",
        &[id],
    )?;
    let address: std::net::Ipv4Addr = address.trim().parse()?;
    eventually("the task answers at that address", DEADLINE, || {
        host.in_network(|| Ok(std::net::TcpStream::connect((address, 80))?))
    })
    .map(drop)
}

fn failed_task(host: &Host) -> Result<()> {
    let api = host.api();
    Service::named("absent")
        .restarts("none")
        .with("/TaskTemplate/ContainerSpec/Command", json!(["/absent"]))
        .with("/TaskTemplate/ContainerSpec/Init", json!(false))
        .create(&api)?;
    let status = eventually("the task has failed", DEADLINE, || {
        let task = tasks(&api, "absent")?.pop().context("no task")?;
        ensure!(task["Status"]["State"] == "failed", "{task}");
        Ok::<_, anyhow::Error>(task["Status"]["ContainerStatus"].clone())
    })?;
    ensure!(status["ExitCode"] == 127, "{status}");
    let id = status["ContainerID"].as_str().context("no container")?;
    api.get(&format!("/containers/{id}/json")).map(drop)
}
