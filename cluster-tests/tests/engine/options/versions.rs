//! What API 1.52 adds, and the fields of each version, on a real daemon.

use super::{IMAGE, docker, exec};
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A path, a field of its response, and the first and the last minor version that have it.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, u32, u32)] = &[
    ("/containers/json", "/0/Health/Status", 52, 52),
    ("/containers/c/json", "/NetworkSettings/IPAddress", 24, 52),
    ("/containers/c/json", "/Config/OnBuild", 24, 52),
    ("/containers/c/json", "/NetworkSettings/Networks/n/DNSNames", 44, 52),
    ("/containers/c/json", "/NetworkSettings/Networks/n/Aliases/0", 24, 44),
    ("/containers/c/json", "/HostConfig/KernelMemory", 24, 41),
    ("/containers/c/stats?stream=0&one-shot=1", "/os_type", 52, 52),
    ("/images/json", "/0/VirtualSize", 24, 43),
    ("/images/IMAGE/json", "/VirtualSize", 24, 43),
    ("/images/IMAGE/json", "/Container", 24, 44),
    ("/images/IMAGE/json", "/Config/Hostname", 24, 49),
    ("/images/IMAGE/json", "/Config/OnBuild", 24, 52),
    ("/images/IMAGE/json", "/Parent", 24, 52),
    ("/networks/n", "/Status", 52, 52),
    ("/info", "/BridgeNfIptables", 24, 52),
    ("/info", "/RuncCommit/Expected", 24, 48),
    ("/system/df?type=build-cache", "/BuilderSize", 24, 41),
    ("/system/df?type=image", "/ImageUsage/TotalSize", 52, 52),
    ("/system/df?type=image", "/Images/0", 24, 52),
    ("/system/df?type=image&verbose=1", "/Images", 24, 51),
    ("/system/df?type=image&verbose=1", "/ImageUsage/Items/0/Id", 52, 52),
];

/// Prints the limit of memory and swap together, and with cgroup v1 the swappiness.
const SWAP: &str = "cd /sys/fs/cgroup; if [ -f memory.max ]; then echo $(($(cat memory.max) + $(cat memory.swap.max))); \
    else cat memory/memory.memsw.limit_in_bytes memory/memory.swappiness; fi";

#[test]
fn each_api_version_has_its_fields_and_tasks_get_their_swap() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let host = cluster.host("m1");
    let api = host.api();
    docker(host, "network create --subnet 10.77.0.0/24 n")?;
    docker(
        host,
        &format!("run -d --name c --network n {IMAGE} sleep 1000000"),
    )?;
    for &(path, field, first, last) in FIELDS {
        let path = path.replace("IMAGE", IMAGE);
        for minor in [first - 1, first, last, last + 1] {
            if (24..=52).contains(&minor) {
                let answer = api.get(&format!("/v1.{minor}{path}"))?;
                let (has, should) = (
                    answer.pointer(field).is_some(),
                    (first..=last).contains(&minor),
                );
                ensure!(has == should, "{field} of /v1.{minor}{path}: {answer}");
            }
        }
    }
    assert_eq!(api.get("/v1.51/images/json")?[0]["Containers"], 1);
    assert_eq!(api.get("/v1.50/images/json")?[0]["Containers"], -1);
    let usage = api.get("/v1.52/system/df")?;
    assert_eq!(usage["ContainerUsage"]["ActiveCount"], 1);
    assert_eq!(usage["ImageUsage"]["TotalSize"], usage["LayersSize"]);
    assert_eq!(
        addresses(host, "n")?,
        json!({"IPsInUse": 4, "DynamicIPsAvailable": 252})
    );

    // Programs that were written against 0.2.0 and name no version.
    let former = "/NetworkSettings/IPAddress";
    ensure!(api.get("/containers/c/json")?.pointer(former).is_some());
    let hairpin = host.cli_words("inspect -f {{.NetworkSettings.HairpinMode}} c", &[])?;
    assert_eq!(hairpin, "false");

    let request = json!({"Image": IMAGE, "Cmd": ["true"], "HostConfig": {"KernelMemory": 8 << 20}});
    let created = api.post("/v1.39/containers/create?name=old", &request)?;
    ensure!(
        created["Warnings"].to_string().contains("kernel memory"),
        "{created}"
    );
    assert_eq!(
        docker(host, "inspect -f {{.HostConfig.IpcMode}} old")?,
        "shareable"
    );

    tasks_get_their_swap(host)
}

fn addresses(host: &Host, network: &str) -> Result<Value> {
    let network = host.api().get(&format!("/v1.52/networks/{network}"))?;
    let subnets = network["Status"]["IPAM"]["Subnets"].as_object();
    let first = subnets.and_then(|all| all.values().next());
    first
        .cloned()
        .with_context(|| format!("no status in {network}"))
}

fn tasks_get_their_swap(host: &Host) -> Result<()> {
    docker(host, "network create -d overlay o")?;
    let limits = "--limit-memory 32m --memory-swap 16m --memory-swappiness 7";
    let create = format!(
        "service create -d --no-resolve-image --name s --network o {limits} {IMAGE} sleep 1000000"
    );
    host.cli_words(&create, &[])?;
    let task = eventually("the task", DEADLINE, || {
        let id = docker(host, "ps -q -f is-task=true")?;
        ensure!(!id.is_empty(), "no container runs");
        Ok(id)
    })?;
    // The network, the gateway, the broadcast address, the service and its task.
    assert_eq!(addresses(host, "o")?["IPsInUse"], 5);
    if host.api().get("/info")?["SwapLimit"] != true {
        test_support::not_checked(
            "swap-accounting",
            "a task's swap limit: this kernel does not account for swap",
        );
        return Ok(());
    }
    let applied = exec(host, &task, SWAP)?;
    ensure!(
        applied == "50331648 7" || applied == "50331648",
        "{applied}"
    );
    Ok(())
}
