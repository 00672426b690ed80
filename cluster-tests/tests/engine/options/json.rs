//! `inspect` and `ps`.
//!
//! `dockerd.json` is what Debian's dockerd 20.10.24 answered after it had created and started `request.json` as `same`.

use super::{IMAGE, docker, ensure_refused, on_a_host, start_idle};
use anyhow::Result;
use serde_json::{Value, json};

/// Path suffixes of fields that vary between containers or hosts. They only have to be non-empty.
const VOLATILE_FIELDS: [&str; 23] = [
    ".Id",
    ".Created",
    ".Pid",
    ".StartedAt",
    "Inspect.Image",
    ".ImageID",
    "List.Status",
    ".ResolvConfPath",
    ".HostnamePath",
    ".HostsPath",
    ".LogPath",
    ".LowerDir",
    ".MergedDir",
    ".UpperDir",
    ".WorkDir",
    "/named.Source",
    "/long.Source",
    "/anonymous.Name",
    ".SandboxID",
    ".SandboxKey",
    ".EndpointID",
    ".NetworkID",
    ".MacAddress",
];

/// Fields that differ on purpose, and why.
const DIFFERENT: [(&str, &str); 5] = [
    (".Runtime", "there is no runc"),
    (".KernelMemory", "left out when 0, since API 1.42"),
    (".KernelMemoryTCP", "the same"),
    (".MaskedPaths", "those of Docker 28, which has added two"),
    ("/anonymous.Source", "filled in lists, too"),
];

/// Records each field of dockerd's response that ours does not match.
fn compare(path: &str, theirs: &Value, ours: Option<&Value>, mismatches: &mut Vec<String>) {
    if DIFFERENT.iter().any(|(end, _)| path.ends_with(end)) {
        return;
    }
    let Some(ours) = ours else {
        return mismatches.push(format!("{path} is missing"));
    };
    let (theirs, ours) = (unordered(theirs), unordered(ours));
    if let Some(fields) = theirs.as_object() {
        for (key, value) in fields {
            compare(&format!("{path}.{key}"), value, ours.get(key), mismatches);
        }
        return;
    }
    let is_filled =
        ours != "" && ours != 0 && std::mem::discriminant(&ours) == std::mem::discriminant(&theirs);
    let may_differ = is_filled && VOLATILE_FIELDS.iter().any(|end| path.ends_with(end));
    if theirs != ours && !may_differ {
        mismatches.push(format!("{path}: {ours}, not {theirs}"));
    }
}

/// dockerd lists mounts and ports in no order, and an empty list as `null` or `[]`, as its client has sent it.
fn unordered(value: &Value) -> Value {
    let keyed = |item: &Value| {
        let key = item.get("Destination").or(item.get("PrivatePort"))?;
        Some((key.to_string().replace('"', ""), item.clone()))
    };
    match value.as_array() {
        Some(items) if items.is_empty() => Value::Null,
        Some(items) => items
            .iter()
            .map(keyed)
            .collect::<Option<_>>()
            .map_or(value.clone(), Value::Object),
        None => value.clone(),
    }
}

#[test]
fn inspect_matches_dockerd_and_round_trips_through_create() -> Result<()> {
    on_a_host(|host| {
        let api = host.api();
        api.post(
            "/containers/create?name=same",
            &serde_json::from_str(include_str!("request.json"))?,
        )?;
        docker(host, "start same")?;
        let first = api.get("/containers/same/json")?;
        let ours = json!({"Inspect": first, "List": api.get("/containers/json")?[0]});
        let mut mismatches = Vec::new();
        compare(
            "",
            &serde_json::from_str(include_str!("dockerd.json"))?,
            Some(&ours),
            &mut mismatches,
        );
        assert!(mismatches.is_empty(), "{mismatches:#?}");

        docker(host, "rm -f same")?;
        let mut request = first["Config"].clone();
        request["HostConfig"] = first["HostConfig"].clone();
        request["NetworkingConfig"] =
            json!({"EndpointsConfig": first["NetworkSettings"]["Networks"]});
        api.post("/containers/create?name=/same", &request)?;
        docker(host, "start same")?;
        let second = api.get("/containers/same/json")?;
        assert_eq!(second["Config"], first["Config"]);
        assert_eq!(second["HostConfig"], first["HostConfig"]);
        Ok(())
    })
}

#[test]
fn lists_are_filtered() -> Result<()> {
    on_a_host(|host| {
        docker(
            host,
            &format!(
                "run -d --name web -l tier=front -p 8080:80 --health-cmd true --health-interval 1h {IMAGE} sleep 1000000"
            ),
        )?;
        let db = start_idle(host, "db", "-l tier=back -v rows:/rows")?;
        docker(host, "pause db")?;
        host.docker_refuses(
            &format!("run --name job --network none {IMAGE} sh -c"),
            &["head -c 100000 /dev/zero > /a; exit 3"],
        )?;
        docker(host, "commit job child")?;
        docker(host, "create --name new --network none child true")?;
        for (options, expected) in [
            ("", "db web"),
            ("-a", "new job db web"),
            ("-l", "new"),
            ("-n 2", "new job"),
            ("-a -f name=^/(web|job)$", "job web"),
            (&format!("-f id={}", &db[..12]), "db"),
            ("-a -f label=tier -f label=tier=back", "db"),
            ("-f status=paused -f status=created", "new db"),
            ("-a -f exited=3", "job"),
            ("-a -f since=web -f before=new", "job db"),
            ("-a -f ancestor=child", "new"),
            (&format!("-a -f ancestor={IMAGE}"), "new job db web"),
            ("-f volume=rows", "db"),
            ("-f network=bridge", "web"),
            ("-f publish=8000-8100", "web"),
            ("-f expose=80", "web"),
            ("-f expose=80/udp", ""),
            ("-f health=starting", "web"),
            ("-f is-task=true", ""),
        ] {
            assert_eq!(
                docker(host, &format!("ps --format {{{{.Names}}}} {options}"))?,
                expected,
                "{options}"
            );
        }
        let size = docker(host, "ps -a -s -f name=job --format {{.Size}}")?;
        assert!(
            size.starts_with('1') && size.contains("kB (virtual"),
            "{size}"
        );
        ensure_refused(host, "ps -f status=runing", "use one of")?;
        ensure_refused(host, "ps -f name=*a", "not a valid regular expression")
    })
}
