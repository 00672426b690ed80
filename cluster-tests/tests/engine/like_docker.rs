//! What Docker prepares unasked, and what it accepts in vain. `scripts/slow like-docker` compares more with the real one.

use anyhow::Result;
use cluster_tests::hosts::shell::Shell;
use cluster_tests::hosts::{Host, IMAGE, eventually};
use test_support::DEADLINE;

/// Waits until the host has the gateway address of each network.
fn has_gateways(host: &Host, networks: &str) -> Result<String> {
    eventually(&format!("the gateways of {networks}"), DEADLINE, || {
        let format = ["-f", "{{range .IPAM.Config}}{{.Gateway}}{{end}}"];
        let gateways = host.docker_words(&format!("network inspect {networks}"), &format)?;
        let addresses = String::from_utf8(host.exec(&["ip", "-o", "address"])?.stdout)?;
        for gateway in gateways.lines() {
            anyhow::ensure!(addresses.contains(&format!(" {gateway}/")), "{addresses}");
        }
        Ok(Vec::from_iter(gateways.lines()).join(" "))
    })
}

#[test]
fn every_gateway_exists_before_its_first_container_and_after_a_reboot() -> Result<()> {
    let shell = Shell::new()?;
    let host = shell.cluster.host("m1");
    let site = format!(
        "run -d --restart always --name site --network app -p 172.17.0.1:8080:80 {IMAGE} httpd -f"
    );
    host.docker_words("network create app", &[])?;
    host.docker_words(&site, &[])?;
    host.docker_words("network create empty", &[])?;
    let before = has_gateways(host, "bridge app empty")?;
    host.crash()?;
    host.start()?;
    assert_eq!(has_gateways(host, "bridge app empty")?, before);
    shell.soon("$S port site", "80/tcp -> 172.17.0.1:8080")?;

    shell.cluster.form_swarm()?;
    assert_eq!(has_gateways(host, "docker_gwbridge")?, "172.20.0.1");
    // Until a task has used it, it leaves its subnet to others, and an operator can choose one.
    let wanted = "network create --subnet 172.20.0.0/16 --gateway 172.20.0.1 wanted";
    host.docker_words(wanted, &[])?;
    let moved = has_gateways(host, "wanted docker_gwbridge")?;
    assert_eq!(moved, "172.20.0.1 172.21.0.1");
    shell.says("$S network prune -f | grep -c gwbridge || true", "0")?;
    let chosen = "network create --subnet 10.11.0.0/20 --gateway 10.11.0.1 docker_gwbridge";
    host.docker_words(chosen, &[])?;
    assert_eq!(has_gateways(host, "docker_gwbridge")?, "10.11.0.1");
    shell.cluster.take_down()
}

#[test]
fn containers_get_what_docker_gives_them() -> Result<()> {
    let shell = Shell::new()?;
    shell.says(
        "$S run --name c $I readlink /etc/mtab; $S diff c; $S run --rm $I grep SigIgn /proc/self/status",
        "/proc/mounts SigIgn: 0000000000000000",
    )?;
    shell.says(
        "$S run --rm --read-only $I sh -c 'for f in hosts hostname resolv.conf; do test -w /etc/$f && echo >>/etc/$f || echo no; done'",
        "no no no",
    )?;
    shell.says(
        "$S run --rm --blkio-weight 300 --blkio-weight-device /dev/zero:10 --network none --mac-address 02:00:00:00:00:01 $I echo ran 2>said
        grep -c 'weight-device is discarded\\|MAC address is discarded' said",
        "ran 2",
    )?;
    shell.says(
        "$S run --rm --mount type=bind,src=$PWD/new,dst=/new,bind-create-src --use-api-socket $I test -S /var/run/docker.sock
        ls -d new; $S ps -a --format '{{.HealthStatus}}'",
        "new none",
    )?;
    shell.says(
        "$S tag $I spare:1; $S tag $I unused:1; $S image prune -af >/dev/null; $S images --format '{{.Repository}}:{{.Tag}}'
        $S image inspect -f '{{len .GraphDriver.Data}}' $I; $S info -f '{{.FirewallBackend.Driver}}'",
        &format!("{IMAGE} 1 nftables"),
    )?;
    shell.says(
        "echo 'services: {a: {image: \"127.0.0.1:9/nowhere\"}}' >compose.yaml
        for verb in up pull; do $S compose -p p --dry-run $verb 2>said || grep -c 'Pulling\\|cannot pull' said; done",
        "2 2",
    )?;
    let api = shell.cluster.host("m1").api();
    let broken = api.send(
        hyper::Method::POST,
        "/images/load",
        Some(("application/x-tar", "no tar".into())),
    )?;
    anyhow::ensure!(
        broken.status == 200 && broken.json()?["error"].is_string(),
        "{}",
        broken.text()
    );
    shell.cluster.take_down()
}
