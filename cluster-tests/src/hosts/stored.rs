//! What a released version stored, for the test that every later version opens it whole: `examples/store.rs` has the
//! released binary write it, `tests/swarm/released.rs` opens it.

pub mod protected;

use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde_json::{Value, json};

use super::api::Api;
use super::cluster::{Builder, Cluster};
use super::host::Host;
use super::image;
use super::service::{serves, update};
use super::wait::eventually;
use test_support::DEADLINE;

/// Name of the stored image.
const STORED_IMAGE: &str = "stored:1";
/// Program of the image that runs until it is killed.
const PAUSE: &str = "/pause";
/// Program of the image that ends at once, with success.
const TRUE: &str = "/true";
/// The name of the volume, which is populated from the image.
pub const VOLUME: &str = "keep";
/// The file in it.
pub const VOLUME_FILE: &str = "kept";

/// The released versions, oldest first.
pub fn releases() -> Vec<&'static str> {
    let lines = include_str!("../../data/releases.txt").lines();
    Vec::from_iter(lines.filter_map(|line| line.split(' ').next()))
}

/// One host of a cluster: the stored data knows its name and its address.
pub fn one_host() -> Builder {
    Cluster::builder().managers(1).without_image()
}

/// Starts that host on a data root that was used by hand.
pub fn open_used(builder: Builder, archive: &Path) -> Result<Cluster> {
    let cluster = builder.without_start().start()?;
    let host = cluster.host("m1");
    let mut tar = std::process::Command::new("tar");
    tar.args(["--xattrs", "--xattrs-include=*", "-xpf"])
        .arg(archive);
    ensure!(tar.arg("-C").arg(host.dir()).status()?.success(), "{tar:?}");
    host.start()?;
    cluster.wait_all_ready()?;
    Ok(cluster)
}

/// Stores one object of each kind in a daemon that has no swarm yet.
pub fn fill(cluster: &Cluster) -> Result<()> {
    let host = cluster.host("m1");
    let api = host.api();
    import_image(&api)?;
    cluster.form_swarm()?;
    let node = &api.get("/nodes")?[0];
    let (id, version) = (text(node, "ID")?, &node["Version"]["Index"]);
    let mut spec = node["Spec"].clone();
    spec["Labels"] = json!({"zone": "a"});
    api.post(&format!("/nodes/{id}/update?version={version}"), &spec)?;
    let secret = json!({"Name": "key", "Labels": {"a": "b"}, "Data": "c2VjcmV0Cg=="});
    let secret = api.post("/secrets/create", &secret)?;
    let config = json!({"Name": "conf", "Data": "Y29uZgo="});
    let config = api.post("/configs/create", &config)?;
    for spec in services(&secret["ID"], &config["ID"]) {
        api.post("/services/create", &spec)?;
    }
    if has_engine(&api)? {
        fill_engine(host)?;
    }
    if has_operations(&api)? {
        fill_operations(host)?;
    }
    serves(&api, "web", 2, DEADLINE)?;
    update(&api, "web", |spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=2"]);
    })?;
    eventually("everything is as asked for", DEADLINE, || {
        let services = api.get("/services?status=true")?;
        let web = api.get("/services/web")?;
        ensure!(
            web["UpdateStatus"]["State"] == "completed",
            "{}",
            web["UpdateStatus"]
        );
        let job = find(&services, "job")?;
        ensure!(job["ServiceStatus"]["CompletedTasks"] == 3, "{job}");
        Ok::<_, anyhow::Error>(())
    })
}

fn import_image(api: &Api) -> Result<()> {
    let (name, tag) = STORED_IMAGE.split_once(':').expect("it has a tag");
    let files: &[(&str, u32, &[u8])] = &[
        ("pause", 0o755, &program(&PAUSE_CODE)),
        ("true", 0o755, &program(&EXIT_CODE)),
        ("data/kept", 0o644, b"kept\n"),
    ];
    let path = format!("/images/create?fromSrc=-&repo={name}&tag={tag}");
    api.upload(&path, image::tar_of(files)?)?;
    Ok(())
}

/// Version 0.1.0 has no networks, builds or containers outside of services.
fn has_engine(api: &Api) -> Result<bool> {
    Ok(api.get("/version")?["Version"] != "0.1.0")
}

/// Versions before 0.3.0 have no users, audit log, claims, schedules or canaries.
fn has_operations(api: &Api) -> Result<bool> {
    Ok(api.get("/whoami").is_ok())
}

fn fill_operations(host: &Host) -> Result<()> {
    let create = "service create -d --no-resolve-image --stop-signal SIGKILL";
    let context = host.dir().join("ci.tar");
    for command in [
        "swarm update --api-port 2376".to_owned(),
        format!(
            "user create ci --role deployer --stack shop --port 8000-8099 --expiry 80000h --output {}",
            context.display()
        ),
        format!("{create} --name db --mount src=rows,dst=/data {STORED_IMAGE} {PAUSE}"),
        format!(
            "{create} --name tried --replicas 2 --update-canary 1 --update-monitor 100ms {STORED_IMAGE} {PAUSE}"
        ),
    ] {
        host.cli_words(&command, &[])?;
    }
    let job = format!("{create} --name nightly --schedule-timezone Europe/Berlin --schedule");
    host.cli_words(&job, &["0 3 29 2 *", STORED_IMAGE, TRUE])?;
    serves(&host.api(), "db", 1, DEADLINE)?;
    serves(&host.api(), "tried", 2, DEADLINE)?;
    host.cli_words("service update --no-resolve-image --env-add A=1 tried", &[])
        .map(drop)
}

fn fill_engine(host: &Host) -> Result<()> {
    let context = host.dir().join("context");
    std::fs::create_dir(&context)?;
    let dockerfile =
        format!("FROM {STORED_IMAGE}\nCOPY Dockerfile /\nRUN [\"{TRUE}\"]\nLABEL a=b\n");
    std::fs::write(context.join("Dockerfile"), dockerfile)?;
    host.cli_words("build -q -t built:1", &[&context.to_string_lossy()])?;
    for command in [
        "network create --subnet 172.30.0.0/24 --label a=b near".to_owned(),
        "network create -d overlay --attachable --opt encrypted far".to_owned(),
        format!("run --name ended --network near -e A=1 built:1 {TRUE}"),
        format!(
            "run -d --name always --restart always -p 8081:80 -v {VOLUME}:/data built:1 {PAUSE}"
        ),
        format!(
            "service create -d --no-resolve-image --name port --network far -p 8080:80 --stop-signal SIGKILL built:1 {PAUSE}"
        ),
    ] {
        host.cli_words(&command, &[])?;
    }
    serves(&host.api(), "port", 1, DEADLINE).map(drop)
}

fn services(secret: &Value, config: &Value) -> Vec<Value> {
    let file = |name: &str| json!({"Name": name, "UID": "0", "GID": "0", "Mode": 292});
    let web = json!({
        "Name": "web",
        "Labels": {"team": "x"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": STORED_IMAGE, "Command": [PAUSE], "Env": ["A=1"], "StopSignal": "SIGKILL",
                "Healthcheck": {"Test": ["CMD", TRUE], "Interval": 1_000_000_000},
                "Mounts": [{"Type": "volume", "Source": VOLUME, "Target": "/data"}],
                "Secrets": [{"File": file("key"), "SecretID": secret, "SecretName": "key"}],
                "Configs": [{"File": file("/conf"), "ConfigID": config, "ConfigName": "conf"}],
            },
            "Placement": {"Constraints": ["node.labels.zone==a"]},
        },
        "Mode": {"Replicated": {"Replicas": 2}},
        "UpdateConfig": {"Parallelism": 1, "Order": "start-first", "Monitor": 100_000_000},
    });
    let plain = |name: &str, program: &str, mode: Value| {
        let container =
            json!({"Image": STORED_IMAGE, "Command": [program], "StopSignal": "SIGKILL"});
        json!({"Name": name, "TaskTemplate": {"ContainerSpec": container}, "Mode": mode})
    };
    let job = json!({"ReplicatedJob": {"MaxConcurrent": 3, "TotalCompletions": 3}});
    vec![
        web,
        plain("each", PAUSE, json!({"Global": {}})),
        plain("job", TRUE, job),
    ]
}

/// What a client sees of what is stored, without what changes by itself.
pub fn seen(api: &Api) -> Result<Value> {
    let each = |path: &str, fields: &[&str]| -> Result<Value> {
        let answer = api.get(path)?;
        // Volumes come in a field of their own.
        let list = answer.get("Volumes").unwrap_or(&answer);
        let mut rows: Vec<Value> = list
            .as_array()
            .with_context(|| format!("{path}: no list"))?
            .iter()
            .map(|row| fields.iter().map(|f| ((*f).to_owned(), row[f].clone())))
            .map(|fields| Value::Object(fields.collect()))
            .collect();
        rows.sort_by_key(ToString::to_string);
        Ok(rows.into())
    };
    let swarm = api.get("/swarm")?;
    let ended = super::service::tasks(api, "job")?;
    let ended = ended.iter().filter(|t| t["Status"]["State"] == "complete");
    let mut seen = json!({
        "swarm": {"ID": swarm["ID"], "Spec": swarm["Spec"], "JoinTokens": swarm["JoinTokens"]},
        "nodes": each("/nodes", &["ID", "CreatedAt", "Spec"])?,
        "services": each("/services", &["ID", "CreatedAt", "Spec", "PreviousSpec"])?,
        "history": api.get("/services/web/history")?,
        "completed": ended.count(),
        "secrets": each("/secrets", &["ID", "CreatedAt", "Spec"])?,
        "configs": each("/configs", &["ID", "CreatedAt", "Spec"])?,
        "volumes": each("/volumes", &["Name", "CreatedAt", "Driver", "Labels", "Options"])?,
        "images": each("/images/json", &["Id", "Created", "RepoTags", "Labels"])?,
    });
    if has_engine(api)? {
        let mut networks = each(
            "/networks",
            &["Id", "Name", "Driver", "Scope", "IPAM", "Labels", "Options"],
        )?;
        // Each start makes these again.
        rows(&mut networks).retain(|row| {
            !["bridge", "host", "none", "docker_gwbridge"]
                .iter()
                .any(|name| row["Name"] == *name)
        });
        let mut containers = each(
            "/containers/json?all=1",
            &["Id", "Names", "ImageID", "Command", "Created", "Labels"],
        )?;
        rows(&mut containers).retain(|row| row["Labels"].get("com.docker.swarm.task.id").is_none());
        for container in rows(&mut containers) {
            let whole = api.get(&format!("/containers/{}/json", text(container, "Id")?))?;
            for part in ["Config", "HostConfig", "Mounts"] {
                container[part] = whole[part].clone();
            }
            // These depend on the location of the host that opens the data.
            container["HostConfig"]["CgroupParent"].take();
            // 0.2.0 added the default rotation.
            if let Some(options) = container["HostConfig"]["LogConfig"]["Config"].as_object_mut() {
                options.retain(|name, _| name != "max-file" && name != "max-size");
            }
            for mount in rows(&mut container["Mounts"]) {
                mount["Source"].take();
            }
        }
        seen["networks"] = networks;
        seen["containers"] = containers;
        seen["endpoints"] = each("/services", &["ID", "Endpoint"])?;
    }
    if has_operations(api)? {
        seen["users"] = each("/users", &["ID", "Name", "Spec", "Fingerprint"])?;
        seen["audit"] = api.get("/audit?scope=swarm")?;
        let mut claims = api.get("/volumes?claims=1")?["Starling"]["Claims"].take();
        for claim in claims.as_array_mut().context("no claims")? {
            *claim = json!([claim["Volume"], claim["NodeID"], claim["Service"]]);
        }
        seen["claims"] = claims;
    }
    Ok(seen)
}

fn rows(list: &mut Value) -> &mut Vec<Value> {
    list.as_array_mut().expect("it is a list")
}

/// Lists where `now` lacks or changes a value of `before`. New fields are ignored.
pub fn differences(before: &Value, now: &Value, path: &str) -> Vec<String> {
    match (before, now) {
        (Value::Object(before), Value::Object(now)) => {
            let each = before.iter().flat_map(|(key, value)| {
                let now = now.get(key).unwrap_or(&Value::Null);
                differences(value, now, &format!("{path}/{key}"))
            });
            each.collect()
        }
        (Value::Array(before), Value::Array(now)) if before.len() == now.len() => {
            let pairs = before.iter().zip(now).enumerate();
            pairs
                .flat_map(|(at, (before, now))| differences(before, now, &format!("{path}/{at}")))
                .collect()
        }
        _ if before == now => Vec::new(),
        // Releases up to 0.7.0 showed the values of variables in a difference. The specs that have them are compared too.
        _ if path.contains("/Diff/") && !path.ends_with("/Path") => Vec::new(),
        _ => vec![format!("{path}: {before} became {now}")],
    }
}

/// Packs a data root.
pub fn pack(data_root: &Path, archive: &Path) -> Result<()> {
    let file = File::create(archive)?;
    let mut tar = tar::Builder::new(GzEncoder::new(file, Compression::best()));
    tar.follow_symlinks(false);
    tar.append_dir_all(".", data_root)?;
    tar.into_inner()?.finish()?;
    Ok(())
}

/// Unpacks a data root, with owners, modes and times.
pub fn unpack(archive: &Path, data_root: &Path) -> Result<()> {
    let file = File::open(archive).with_context(|| archive.display().to_string())?;
    let mut tar = tar::Archive::new(GzDecoder::new(file));
    tar.set_preserve_permissions(true);
    tar.set_preserve_ownerships(true);
    tar.set_unpack_xattrs(true);
    tar.unpack(data_root)?;
    Ok(())
}

fn find<'a>(services: &'a Value, name: &str) -> Result<&'a Value> {
    let mut all = services.as_array().context("no list")?.iter();
    let found = all.find(|service| service["Spec"]["Name"] == name);
    found.with_context(|| format!("no service {name}"))
}

fn text<'a>(object: &'a Value, field: &str) -> Result<&'a str> {
    object[field]
        .as_str()
        .with_context(|| format!("no {field} in {object}"))
}

/// x86-64: `pause()` for ever.
const PAUSE_CODE: [u8; 9] = [0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7];
/// x86-64: `exit(0)`.
const EXIT_CODE: [u8; 9] = [0xb8, 60, 0, 0, 0, 0x31, 0xff, 0x0f, 0x05];

/// The smallest static program with this code: one segment, see elf(5). A whole busybox would be most of the archive.
fn program(code: &[u8]) -> Vec<u8> {
    const BASE: u64 = 0x40_0000;
    const HEADERS: u64 = 64 + 56;
    let size = HEADERS + code.len() as u64;
    let mut elf = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    let mut number = |value: u64, bytes: usize| elf.extend(&value.to_le_bytes()[..bytes]);
    // Type EXEC, machine x86-64, version, entry, program headers, no sections, flags, sizes and counts.
    for (value, bytes) in [
        (2, 2),
        (62, 2),
        (1, 4),
        (BASE + HEADERS, 8),
        (64, 8),
        (0, 8),
    ] {
        number(value, bytes);
    }
    for (value, bytes) in [(0, 4), (64, 2), (56, 2), (1, 2), (64, 2), (0, 2), (0, 2)] {
        number(value, bytes);
    }
    // One segment to load, readable and executable: offset, addresses, sizes, alignment.
    for (value, bytes) in [(1, 4), (5, 4), (0, 8), (BASE, 8), (BASE, 8)] {
        number(value, bytes);
    }
    for value in [size, size, 0x1000] {
        number(value, 8);
    }
    elf.extend(code);
    elf
}
