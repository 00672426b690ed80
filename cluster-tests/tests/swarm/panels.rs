//! Requests of Portainer, Dokploy, CapRover, Coolify and Terraform, replayed with our binary under the name `docker`.
//! `docs/reference/differences.md` names the panels. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The fields of Docker's CLI 28, and `HealthStatus` of 29.
const CONTAINER: &str = "Command CreatedAt HealthStatus ID Image Labels LocalVolumes Mounts Names Networks Platform Ports RunningFor Size State Status";
const IMAGE_FIELDS: &str = "Containers CreatedAt CreatedSince Digest ID Repository SharedSize Size Tag UniqueSize VirtualSize";
const VOLUME: &str = "Availability Driver Group Labels Links Mountpoint Name Scope Size Status";
const CACHE: &str = "CacheType CreatedAt CreatedSince Description ID InUse LastUsedAt LastUsedSince Parent Shared Size UsageCount";

/// Runs a script in which `docker` is our binary.
fn run(host: &Host, script: &str) -> Result<String> {
    sh(host, &format!("PATH=$PWD/bin:$PATH; {script}"))
}

#[test]
fn the_requests_of_panels_are_answered_as_by_docker() -> Result<()> {
    let story = Story::begin("panels");
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    let binary = host.binary()?.display();
    sh(host, &format!("mkdir bin; ln -s '{binary}' bin/docker"))?;
    story.step("a swarm on the loopback device", || init(host))?;
    story.step("onboarding", || onboarding(host))?;
    story.step("logs after a prune", || logs_after_a_prune(host))?;
    story.step("builds", || builds(host))?;
    story.step("networks", || networks(host))?;
    story.step("formats", || formats(host))?;
    story.step("an app is deleted with its volume", || delete_app(host))?;
    cluster.take_down()
}

fn init(host: &Host) -> Result<()> {
    let api = host.api();
    let spec = json!({"CAConfig": {"ForceRotate": 7}});
    let request = json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": "lo", "Spec": spec});
    api.post("/swarm/init", &request)?;
    assert_eq!(api.get("/info")?["Swarm"]["NodeAddr"], "127.0.0.1");
    run(host, "docker swarm update --task-history-limit 4")?;
    let swarm = api.get("/swarm")?;
    assert_eq!(swarm["Spec"]["CAConfig"]["ForceRotate"], 7);
    assert_eq!(swarm["RootRotationInProgress"], false);
    Ok(())
}

fn onboarding(host: &Host) -> Result<()> {
    let version = "version | head -2 | grep -i version | awk '{print $2}'";
    assert_eq!(run(host, &format!("docker {version}"))?, "29.0.0");
    let own = run(host, &format!("starling {version}"))?;
    assert_eq!(own, env!("CARGO_PKG_VERSION"));
    assert_eq!(
        host.api().get("/info")?["RegistryConfig"]["IndexConfigs"]["docker.io"],
        json!({"Name": "docker.io", "Mirrors": [], "Secure": true, "Official": true})
    );
    Ok(())
}

fn delete_app(host: &Host) -> Result<()> {
    let create = format!(
        "docker service create -q --name db --init --update-monitor 1ms --mount src=data,dst=/data {IMAGE} sleep 1000"
    );
    run(host, &create)?;
    assert_eq!(run(host, "starling volume ls --cluster -q")?, "data");
    run(host, "docker service rm db")?;
    eventually("the removal", DEADLINE, || {
        run(host, "docker volume rm data")
    })?;
    ensure!(!host.dir().join("data/volumes/data").exists());
    assert_eq!(run(host, "starling volume ls --cluster -q")?, "");
    Ok(())
}

fn logs_after_a_prune(host: &Host) -> Result<()> {
    let deploy = format!(
        "docker service create -q --name app --init --update-monitor 1ms {IMAGE} sh -c 'echo up; exec sleep 1000'
         docker service update -q --force app; docker container prune -f"
    );
    let pruned = run(host, &deploy)?;
    ensure!(pruned.contains("Deleted Containers"), "{pruned}");
    eventually("only the running task's line", DEADLINE, || {
        let logs = run(host, "docker service logs --raw app 2>&1")?;
        ensure!(logs == "up", "{logs}");
        Ok(())
    })
}

fn builds(host: &Host) -> Result<()> {
    let railpack = r#"mkdir app; cd app; echo '{"steps":[]}' >plan.json
        ! docker buildx build --build-arg BUILDKIT_SYNTAX=other/frontend:v1 -f plan.json . 2>&1"#;
    let said = run(host, railpack)?;
    let expected = r#"the front end "other/frontend:v1" is not supported"#;
    ensure!(said.contains(expected), "{said}");
    let build = r"cd app; printf 'FROM scratch\nCOPY plan.json /\n' >Dockerfile; docker build -q -t built .";
    run(host, build).map(drop)
}

fn networks(host: &Host) -> Result<()> {
    let api = host.api();
    let requested = json!([{"Subnet": "172.29.0.0/24"}]);
    let request = json!({"Name": "planned", "IPAM": {"Config": requested}});
    api.post("/networks/create", &request)?;
    let network = api.get("/v1.52/networks/planned")?;
    assert_eq!(network["IPAM"]["Config"], requested);
    let status = &network["Status"]["IPAM"]["Subnets"]["172.29.0.0/24"];
    assert_eq!(status["IPsInUse"], 3);
    let listed = api.get("/v1.24/networks/")?.to_string();
    ensure!(listed.contains("planned"), "{listed}");
    Ok(())
}

fn formats(host: &Host) -> Result<()> {
    let objects = "docker volume create data; echo a | docker secret create s -; echo a | docker config create c -";
    run(host, objects)?;
    let keys = |row: &Value| {
        let keys = row.as_object().into_iter().flat_map(|row| row.keys());
        let mut keys = Vec::from_iter(keys.map(String::as_str));
        keys.sort_unstable();
        keys.join(" ")
    };
    let first_row = |command: &str| -> Result<Value> {
        let rows = run(host, &format!("{command} --format '{{{{json .}}}}'"))?;
        Ok(serde_json::from_str(rows.lines().next().unwrap_or(""))?)
    };
    for (list, fields) in [
        ("ps", CONTAINER),
        ("images", IMAGE_FIELDS),
        ("volume ls", VOLUME),
        (
            "history built",
            "Comment CreatedAt CreatedBy CreatedSince ID Size",
        ),
        (
            "network ls",
            "CreatedAt Driver ID IPv4 IPv6 Internal Labels Name Scope",
        ),
        (
            "node ls",
            "Availability EngineVersion Hostname ID ManagerStatus Self Status TLSStatus",
        ),
        ("service ls", "ID Image Mode Name Ports Replicas"),
        (
            "service ps app",
            "CurrentState DesiredState Error ID Image Name Node Ports",
        ),
        ("secret ls", "CreatedAt Driver ID Labels Name UpdatedAt"),
        ("config ls", "CreatedAt ID Labels Name UpdatedAt"),
        (
            "context ls",
            "Current Description DockerEndpoint Error Name",
        ),
        ("system df", "Active Reclaimable Size TotalCount Type"),
    ] {
        assert_eq!(
            keys(&first_row(&format!("docker {list}"))?),
            fields,
            "{list}"
        );
    }
    let usage = first_row("docker system df -v")?;
    let found = ["Containers", "Images", "Volumes", "BuildCache"].map(|kind| keys(&usage[kind][0]));
    assert_eq!(found, [CONTAINER, IMAGE_FIELDS, VOLUME, CACHE]);
    ensure!(first_row("starling network ls")?["Label"].is_object());

    let events = "docker events --since 1 --until $(date +%s.%N) -f type=volume --format '{{.Actor.Attributes.name}}'";
    assert_eq!(run(host, events)?, "<no value>");
    let label = r#"docker inspect --format '{{index .Config.Labels "x"}}' built"#;
    assert_eq!(run(host, label)?, "");
    let health = "! docker inspect --format '{{json .State.Health.Status}}' $(docker ps -q) 2>&1";
    ensure!(run(host, health)?.contains("nil pointer"));
    Ok(())
}
