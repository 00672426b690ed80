//! Property tests: every request field is returned as it was sent, and the returned value is an equivalent request.

use super::{host, network, process, read, verbatim};
use api_types::container::{Config, Container, CreateRequest, HostConfig};
use engine::{ContainerConfig, ContainerDefaults, ContainerRecord, Process};
use proptest::prelude::*;
use proptest::sample::select;
use serde::de::{self, DeserializeOwned, Deserializer, Visitor};
use serde_json::{Value, json};

/// Values of the fields of `Config`.
const CONFIG: &str = r#"{
    "Image": ["a", "b:1"], "Hostname": ["h"], "Domainname": ["d"], "User": ["7:8"], "WorkingDir": ["/w", "/w/"], "Env": [["A=1", "B"]],
    "Cmd": [["a", "b c"]], "Entrypoint": [["e"]], "Shell": [["bash", "-c"]], "Labels": [{"a": "b"}], "Volumes": [{"/declared": {}}],
    "AttachStdin": [true], "AttachStdout": [true], "AttachStderr": [true], "Tty": [true], "OpenStdin": [true], "StdinOnce": [true],
    "StopSignal": ["INT"], "StopTimeout": [-5, -1, 0, 9], "ArgsEscaped": [true], "OnBuild": [["RUN a"]],
    "ExposedPorts": [{"80/tcp": {}, "8080": {}, "90-91/udp": {}}], "MacAddress": ["02:00:00:00:00:01"], "NetworkDisabled": [true],
    "Healthcheck": [{"Test": ["NONE"]}, {"Interval": 1000001, "Timeout": 1000002, "StartPeriod": 1000003, "StartInterval": 1000004, "Retries": 5}]
}"#;

/// Values of the fields of `HostConfig`.
const HOST_CONFIG: &str = r#"{
    "Binds": [["/a:/b:ro,rslave", "vv:/v:nocopy"], ["/c"]], "Tmpfs": [{"/t": ""}, {"/t": "ro,size=1m"}], "VolumesFrom": [[], ["a:ro"]],
    "Mounts": [
        [{"Type": "bind", "Source": "/s", "Target": "/m", "BindOptions": {"Propagation": "slave", "NonRecursive": true, "CreateMountpoint": true}}],
        [{"Type": "bind", "Source": "/s", "Target": "/m", "ReadOnly": true, "BindOptions": {"ReadOnlyForceRecursive": true}}],
        [{"Type": "volume", "Source": "vv", "Target": "/m", "VolumeOptions": {"NoCopy": true, "Subpath": "p", "Labels": {"a": "b"}}}],
        [{"Type": "volume", "Target": "/m", "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": {"o": "ro"}}}}],
        [{"Type": "tmpfs", "Target": "/m", "TmpfsOptions": {"SizeBytes": 9, "Mode": 448, "Options": [["exec"], ["uid", "1"]]}}],
        [{"Type": "image", "Source": "i", "Target": "/m", "ImageOptions": {"Subpath": "p"}}],
        [{"Type": "bind", "Source": "/s", "Target": "/m/", "Consistency": "cached", "BindOptions": {}}]
    ],
    "RestartPolicy": [{"Name": "on-failure", "MaximumRetryCount": 2}, {"Name": "always", "MaximumRetryCount": 0}, {"Name": "unless-stopped", "MaximumRetryCount": 0}],
    "AutoRemove": [true], "ContainerIDFile": ["/id"], "ConsoleSize": [[24, 80]], "Annotations": [{"a": "b"}], "Init": [true, false],
    "LogConfig": [{"Type": "syslog", "Config": {"tag": "t"}}, {"Type": "json-file", "Config": {}}, {"Type": "json-file", "Config": {"max-size": "1m"}}],
    "DeviceRequests": [[], [{"Driver": "cdi", "Count": 0, "DeviceIDs": ["a.test/gpu=0"], "Capabilities": [["gpu"]], "Options": {"a": "b"}}]],
    "Runtime": ["runc", "starling", "nvidia"], "Isolation": ["default"], "VolumeDriver": ["local", "other"],
    "NetworkMode": ["bridge", "own"], "PublishAllPorts": [true], "Links": [["/db:/c/alias"]],
    "PortBindings": [{}, {"80": [{"HostIp": "[::1]", "HostPort": "0"}], "53/udp": []}, {"80/tcp": [{"HostIp": "", "HostPort": "1-2"}]}],
    "Dns": [[], ["192.0.2.1"]], "DnsOptions": [["ndots:1"]], "DnsSearch": [["s"]], "ExtraHosts": [["a:2001:db8::1", "b:host-gateway"], ["c:[::1]"]],
    "PidMode": ["host", "container:a"], "UTSMode": ["host", "container:b"], "IpcMode": ["none", "shareable", "host", "container:c"],
    "CgroupnsMode": ["host"], "UsernsMode": ["host"], "CgroupParent": ["/p"], "ShmSize": [1], "Sysctls": [{"a": "1"}], "OomScoreAdj": [-5],
    "Privileged": [true], "ReadonlyRootfs": [true], "CapAdd": [[], ["KILL"]], "CapDrop": [[], ["ALL"]], "GroupAdd": [[], ["g"]],
    "SecurityOpt": [[], ["no-new-privileges:true", "seccomp={}"], ["apparmor=p", "label=level:s0:c1", "label=type:t"]],
    "MaskedPaths": [[], ["/m"]], "ReadonlyPaths": [[], ["/r"]], "DeviceCgroupRules": [[], ["c 1:3 r"]],
    "Devices": [[{"PathOnHost": "/h", "PathInContainer": "/c", "CgroupPermissions": "r"}], [{"PathOnHost": "/h", "PathInContainer": "", "CgroupPermissions": ""}]],
    "Ulimits": [[], [{"Name": "core", "Soft": 1, "Hard": -1}]],
    "NanoCpus": [1], "CpuShares": [2], "CpuPeriod": [3], "CpuQuota": [-1, 4], "CpusetCpus": ["5"], "CpusetMems": ["6"], "PidsLimit": [7],
    "Memory": [8], "MemoryReservation": [9], "MemorySwap": [-1, 10], "MemorySwappiness": [0, 11], "OomKillDisable": [true], "BlkioWeight": [12],
    "BlkioDeviceReadBps": [[{"Path": "/d", "Rate": 1}]], "BlkioDeviceWriteBps": [[{"Path": "/d", "Rate": 2}]],
    "BlkioDeviceReadIOps": [[{"Path": "/d", "Rate": 3}]], "BlkioDeviceWriteIOps": [[{"Path": "/d", "Rate": 4}]]
}"#;

/// Values of `HostConfig` that are refused, since they could not be applied.
const REFUSED: &str = r#"{
    "StorageOpt": {"size": "1g"}, "CpuRealtimePeriod": 1, "CpuRealtimeRuntime": 1, "IOMaximumIOps": 1, "IOMaximumBandwidth": 1
}"#;
/// Values of `HostConfig` that are discarded with a warning.
const DISCARDED: &str = r#"{
    "Cgroup": "container:a", "BlkioWeightDevice": [{"Path": "/d", "Weight": 10}], "CpuCount": 1, "CpuPercent": 1,
    "KernelMemory": 1, "KernelMemoryTCP": 1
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
    let name = "c".into();
    let stored = json!(record(ContainerConfig { name, ..config }));
    let stored: ContainerRecord = serde_json::from_value(stored).unwrap();
    let mut shown = Container {
        config: Some(process::show(&stored)),
        host_config: Some(host::show(&stored.config)),
        ..Container::default()
    };
    network::show_requested(&stored.config, &mut shown);
    let (mut config, mut host) = (shown.config.unwrap(), shown.host_config.unwrap());
    verbatim::restore(&stored.config.verbatim, &mut config, &mut host);
    [json!(config), json!(host)]
}

/// The JSON names of all fields of a struct, which its derived `Deserialize` passes to the deserializer.
fn field_names<T: DeserializeOwned>() -> &'static [&'static str] {
    struct Names<'a>(&'a mut &'static [&'static str]);
    impl<'de> Deserializer<'de> for Names<'_> {
        type Error = de::value::Error;
        fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
            Err(de::Error::custom("only the names are needed"))
        }
        fn deserialize_struct<V: Visitor<'de>>(
            self,
            _: &'static str,
            fields: &'static [&'static str],
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            *self.0 = fields;
            self.deserialize_any(visitor)
        }
        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
            newtype_struct seq tuple tuple_struct map enum identifier ignored_any
        }
    }
    let mut names: &[&str] = &[];
    assert!(T::deserialize(Names(&mut names)).is_err() && !names.is_empty());
    names
}

#[test]
fn every_field_comes_back_is_refused_or_causes_a_warning() {
    let [config, host, refused, discarded]: [Value; 4] =
        [CONFIG, HOST_CONFIG, REFUSED, DISCARDED].map(|text| serde_json::from_str(text).unwrap());
    for name in field_names::<Config>() {
        assert!(config.get(name).is_some(), "{name} has no values to test");
    }
    for name in field_names::<HostConfig>()
        .iter()
        .filter(|name| host.get(name).is_none())
    {
        let value = discarded.get(name).unwrap_or(&refused[name]);
        let request = CreateRequest::from_value(json!({"HostConfig": {*name: value}})).unwrap();
        let is_refused = read(&request, &ContainerDefaults::default()).is_err();
        let warns = super::discarded::of_resources(&request.host_config).count() == 1;
        assert!(is_refused != warns, "{name} has no values to test");
    }
}

proptest! {
    #[test]
    fn requests_come_back(mut config in some_of(CONFIG), mut host_config in some_of(HOST_CONFIG)) {
        if host_config.get("RestartPolicy").is_some() {
            host_config["AutoRemove"] = json!(false);
        }
        if config.get("NetworkDisabled").is_some() {
            host_config["NetworkMode"] = json!("none");
            config.as_object_mut().unwrap().remove("MacAddress");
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
