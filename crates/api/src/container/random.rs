//! Property tests: every request field is returned as it was sent, and the returned value is an equivalent request.

use super::{host, process, read};
use api_types::container::CreateRequest;
use engine::{ContainerConfig, ContainerDefaults, ContainerRecord, Process};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

/// Values of the fields of `Config`.
const CONFIG: &str = r#"{
    "Image": ["a", "b:1"], "Hostname": ["h"], "Domainname": ["d"], "User": ["7:8"], "WorkingDir": ["/w"], "Env": [["A=1", "B"]],
    "Cmd": [["a", "b c"]], "Entrypoint": [["e"]], "Shell": [["bash", "-c"]], "Labels": [{"a": "b"}], "Volumes": [{"/declared": {}}],
    "AttachStdin": [true], "AttachStdout": [true], "AttachStderr": [true], "Tty": [true], "OpenStdin": [true], "StdinOnce": [true],
    "StopSignal": ["INT"], "StopTimeout": [-1, 0, 9],
    "Healthcheck": [{"Test": ["NONE"]}, {"Interval": 1000001, "Timeout": 1000002, "StartPeriod": 1000003, "StartInterval": 1000004, "Retries": 5}]
}"#;

/// Values of the fields of `HostConfig`.
const HOST_CONFIG: &str = r#"{
    "Binds": [["/a:/b:ro,rslave", "vv:/v:nocopy"], ["/c"]], "Tmpfs": [{"/t": ""}, {"/t": "ro,size=1m"}], "VolumesFrom": [["a:ro"]],
    "Mounts": [
        [{"Type": "bind", "Source": "/s", "Target": "/m", "BindOptions": {"Propagation": "slave", "NonRecursive": true, "CreateMountpoint": true}}],
        [{"Type": "bind", "Source": "/s", "Target": "/m", "ReadOnly": true, "BindOptions": {"ReadOnlyForceRecursive": true}}],
        [{"Type": "volume", "Source": "vv", "Target": "/m", "VolumeOptions": {"NoCopy": true, "Subpath": "p", "Labels": {"a": "b"}}}],
        [{"Type": "volume", "Target": "/m", "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": {"o": "ro"}}}}],
        [{"Type": "tmpfs", "Target": "/m", "TmpfsOptions": {"SizeBytes": 9, "Mode": 448, "Options": [["exec"], ["uid", "1"]]}}],
        [{"Type": "image", "Source": "i", "Target": "/m", "ImageOptions": {"Subpath": "p"}}]
    ],
    "RestartPolicy": [{"Name": "on-failure", "MaximumRetryCount": 2}, {"Name": "always", "MaximumRetryCount": 0}, {"Name": "unless-stopped", "MaximumRetryCount": 0}],
    "AutoRemove": [true], "ContainerIDFile": ["/id"], "ConsoleSize": [[24, 80]], "Annotations": [{"a": "b"}], "Init": [true],
    "LogConfig": [{"Type": "syslog", "Config": {"tag": "t"}}],
    "Dns": [["192.0.2.1"]], "DnsOptions": [["ndots:1"]], "DnsSearch": [["s"]], "ExtraHosts": [["a:2001:db8::1", "b:host-gateway"]],
    "PidMode": ["host", "container:a"], "UTSMode": ["host", "container:b"], "IpcMode": ["none", "shareable", "host", "container:c"],
    "CgroupnsMode": ["host"], "UsernsMode": ["host"], "CgroupParent": ["/p"], "ShmSize": [1], "Sysctls": [{"a": "1"}], "OomScoreAdj": [-5],
    "Privileged": [true], "ReadonlyRootfs": [true], "CapAdd": [["KILL"]], "CapDrop": [["ALL"]], "GroupAdd": [["g"]],
    "SecurityOpt": [["no-new-privileges:true", "seccomp={}"], ["apparmor=p", "label=level:s0:c1", "label=type:t"]],
    "MaskedPaths": [[], ["/m"]], "ReadonlyPaths": [[], ["/r"]], "DeviceCgroupRules": [["c 1:3 r"]],
    "Devices": [[{"PathOnHost": "/h", "PathInContainer": "/c", "CgroupPermissions": "r"}]], "Ulimits": [[{"Name": "core", "Soft": 1, "Hard": -1}]],
    "NanoCpus": [1], "CpuShares": [2], "CpuPeriod": [3], "CpuQuota": [-1, 4], "CpusetCpus": ["5"], "CpusetMems": ["6"], "PidsLimit": [7],
    "Memory": [8], "MemoryReservation": [9], "MemorySwap": [-1, 10], "MemorySwappiness": [0, 11], "OomKillDisable": [true], "BlkioWeight": [12],
    "BlkioDeviceReadBps": [[{"Path": "/d", "Rate": 1}]], "BlkioDeviceWriteBps": [[{"Path": "/d", "Rate": 2}]],
    "BlkioDeviceReadIOps": [[{"Path": "/d", "Rate": 3}]], "BlkioDeviceWriteIOps": [[{"Path": "/d", "Rate": 4}]]
}"#;

/// Some of the fields, each with one of its values.
fn some_of(fields: &str) -> impl Strategy<Value = Value> + use<> {
    let fields: std::collections::BTreeMap<String, Vec<Value>> =
        serde_json::from_str(fields).unwrap();
    let fields = fields
        .into_iter()
        .map(|(key, values)| prop::option::of((Just(key), select(values))));
    Vec::from_iter(fields).prop_map(|fields| Value::Object(fields.into_iter().flatten().collect()))
}

/// The record that the engine would create from an image with an empty configuration.
fn record(config: ContainerConfig) -> ContainerRecord {
    let asked = config.clone();
    let process = Process {
        entrypoint: asked.entrypoint,
        command: asked.command,
        env: asked.env,
        working_dir: asked.working_dir,
        user: asked.user,
        hostname: asked.hostname,
        labels: asked.labels,
        ..Process::default()
    };
    ContainerRecord {
        config,
        process,
        ..ContainerRecord::default()
    }
}

/// Round-trips a request through the stored record.
fn echo([mut request, host_config]: [Value; 2]) -> [Value; 2] {
    request["HostConfig"] = host_config;
    let config = read(
        &CreateRequest::from_value(request).unwrap(),
        &ContainerDefaults::default(),
    )
    .unwrap();
    let stored: ContainerRecord = serde_json::from_value(json!(record(config))).unwrap();
    [
        json!(process::show(&stored)),
        json!(host::show(&stored.config)),
    ]
}

proptest! {
    #[test]
    fn requests_come_back(config in some_of(CONFIG), mut host_config in some_of(HOST_CONFIG)) {
        if host_config.get("RestartPolicy").is_some() {
            host_config["AutoRemove"] = json!(false);
        }
        let sent = [config, host_config];
        let shown = echo(sent.clone());
        for (sent, shown) in sent.iter().zip(&shown) {
            for (key, value) in sent.as_object().unwrap() {
                prop_assert_eq!(&shown[key], value, "{}", key);
            }
        }
        prop_assert_eq!(echo(shown.clone()), shown);
    }
}
