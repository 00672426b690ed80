use super::*;
use crate::ContainerConfig;
use sandbox::spec::{Hook, LogFile, Mount, MountRestriction};

/// Two cards, laid out as `nvidia-ctk cdi generate` does since version 1.18.
const NVIDIA: &str = include_str!("nvidia.yaml");
const FIRST: &str = "GPU-4b1c0e7a-93d2-5f10-8a6e-0c2d7f9b3e51";
const SECOND: &str = "GPU-e07d52c9-1a84-b6f3-47d0-9e5a8c1f2b66";
/// Earlier versions sort the keys, and do not indent lists.
const OLDER: &str = "---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/nvidiactl
  hooks:
  - args:
    - nvidia-ctk
    - hook
    - chmod
    - --mode
    - \"755\"
    hookName: createContainer
    path: /usr/bin/nvidia-ctk
devices:
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia7
  name: \"0\"
- containerEdits:
    deviceNodes:
    - path: /dev/nvidia7
  name: all
kind: nvidia.com/gpu
";

/// Reads files whose paths begin with `etc` or `run`.
fn registry<T: AsRef<[u8]>>(files: &[(&str, T)]) -> Registry {
    let top = tempfile::tempdir().unwrap();
    for (path, content) in files {
        let path = top.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    Registry::read(&["etc", "run"].map(|name| top.path().join(name)))
}

/// A file of the kind `acme.test/gpu` with these devices.
fn acme(devices: &str) -> String {
    format!("{{cdiVersion: 1.1.0, kind: acme.test/gpu, devices: [{devices}]}}")
}

fn request(driver: &str, count: i64, ids: &[&str]) -> DeviceRequest {
    DeviceRequest {
        driver: driver.into(),
        count,
        ids: Some(ids.iter().map(ToString::to_string).collect()),
        capabilities: Some(vec![vec!["gpu".into()]]),
        ..DeviceRequest::default()
    }
}

fn selected(registry: &Registry, request: DeviceRequest) -> Result<String, String> {
    let devices = select::devices(registry, &[request])?;
    Ok(Vec::from_iter(devices.iter().map(|it| it.name.as_str())).join(" "))
}

fn edited(registry: &Registry, ids: &[&str]) -> Result<(ContainerSpec, Vec<Hook>), String> {
    let rootfs = Rootfs::Overlay {
        lower: Vec::new(),
        upper: "/u".into(),
        work: "/w".into(),
        merged: "/m".into(),
    };
    let mut spec = ContainerSpec::new("id", rootfs, Vec::new(), "", LogFile::json_file("/l"));
    spec.env = vec!["NVIDIA_VISIBLE_DEVICES=all".into(), "OWN=1".into()];
    let devices = select::devices(registry, &[request("", 0, ids)])?;
    let hooks = edits::apply(&devices, &mut spec)?;
    Ok((spec, hooks))
}

/// The offered names, then each alias with what it stands for.
fn offered(offer: &Offer) -> String {
    let names = offer
        .resources
        .iter()
        .map(|it| it.name().unwrap().to_owned());
    let aliases = offer.aliases.iter();
    let aliases = aliases.map(|it| format!("{}={}", it.name, it.devices.join("+")));
    Vec::from_iter(names.chain(aliases)).join(" ")
}

#[test]
fn the_edits_of_nvidias_file_are_applied_once() {
    let registry = registry(&[("etc/nvidia.yaml", NVIDIA)]);
    let (spec, hooks) = edited(&registry, &["1", SECOND]).unwrap();
    let paths = spec.devices.iter().map(|it| it.container.to_str().unwrap());
    assert_eq!(
        Vec::from_iter(paths).join(" "),
        "/dev/nvidia-uvm /dev/nvidiactl /dev/nvidia1 /dev/dri/renderD129"
    );
    let render = spec.devices[3].settings;
    assert_eq!(
        (render.identity, render.mode, render.gid),
        (None, Some(0o660), Some(993))
    );
    assert!(render.for_user && render.uid.is_none());
    assert_eq!(spec.groups, ["993"]);
    assert_eq!(
        spec.env.join(" "),
        "OWN=1 NVIDIA_CTK_LIBCUDA_DIR=/usr/lib/x86_64-linux-gnu NVIDIA_VISIBLE_DEVICES=void"
    );
    assert!(matches!(
        spec.mounts[..],
        [
            Mount::Bind {
                readonly: false,
                ..
            },
            Mount::Bind {
                readonly: true,
                recursive: true,
                ..
            }
        ]
    ));
    assert_eq!(
        spec.mount_restrictions[spec.mounts[1].target()],
        [MountRestriction::NoSuid, MountRestriction::NoDev]
    );
    let actions = Vec::from_iter(hooks.iter().map(|hook| hook.args[1].as_str()));
    assert_eq!(actions, ["create-symlinks", "update-ldcache"]);
    assert_eq!(
        (hooks[0].env.join(" "), hooks[0].timeout),
        ("NVIDIA_CTK_DEBUG=false".into(), 30)
    );
}

#[test]
fn files_are_read_in_every_format_and_encoding() {
    let json = r#"{"cdiVersion":"0.5.0","kind":"nvidia.com/gpu","containerEdits":{"env":null},"devices":[
	{"name":"0","containerEdits":{"deviceNodes":[{"path":"/dev/nvidia7","fileMode":438}]}},{"name":"all"}]}"#;
    for text in [OLDER, json, &OLDER.replace("\"0\"", "0")] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), windows.as_bytes(), &little, &big] {
            for name in ["etc/a.json", "etc/a.yaml"] {
                let registry = registry(&[(name, bytes)]);
                let names = ["nvidia.com/gpu=0", "nvidia.com/gpu=all"];
                assert_eq!(registry.names(), names, "{:?}", registry.problems);
            }
        }
    }
}

#[test]
fn a_broken_file_is_named_and_hides_no_other() {
    let doubling = (0..40).map(|n| format!("k{}: &a{} [*a{n}, *a{n}]\n", n + 1, n + 1));
    for (text, why) in [
        (String::new(), "it has no cdiVersion"),
        ("kind: [".into(), "line "),
        ("kind: a\nkind: b".into(), "given twice"),
        ("[".repeat(200) + &"]".repeat(200), "nested too deeply"),
        (
            format!("k0: &a0 x\n{}", String::from_iter(doubling)),
            "repeat too much",
        ),
        (OLDER.replace("hookName", "hook"), "unknown field `hook`"),
        (OLDER.replace("nvidia.com/gpu", "gpu"), "not VENDOR/CLASS"),
        (acme("{name: a b}"), "not a valid name"),
        (
            acme("{name: a, containerEdits: {additionalGids: [-1]}}"),
            "-1 is not a whole number",
        ),
    ] {
        let files = [
            ("etc/a.yaml", &*text),
            ("etc/b.yaml", OLDER),
            ("etc/c.txt", "?"),
        ];
        let registry = registry(&files);
        assert_eq!(selected(&registry, request("", 1, &[])).unwrap(), "0");
        let said = selected(&registry, request("acme.test", -1, &[])).unwrap_err();
        assert!(
            said.contains("a.yaml is ignored") && said.contains(why),
            "{said}"
        );
        assert_eq!(registry.problems.len(), 1);
    }
}

#[test]
fn a_later_directory_wins_and_one_directory_cannot_describe_a_device_twice() {
    let later = registry(&[("etc/a.yaml", NVIDIA), ("run/a.yaml", OLDER)]);
    let (spec, _) = edited(&later, &["0"]).unwrap();
    assert_eq!(spec.devices[1].host, Path::new("/dev/nvidia7"));
    let twice = registry(&[("etc/a.yaml", NVIDIA), ("etc/b.yaml", OLDER)]);
    let said = edited(&twice, &["0"]).unwrap_err();
    assert!(said.contains("b.yaml describe it; remove one"), "{said}");
    assert!(edited(&twice, &["1"]).is_ok());
}

#[test]
fn requests_select_by_count_name_and_vendor() {
    let other = acme("{name: x}");
    let both = registry(&[("etc/a.yaml", &*other), ("etc/n.yaml", NVIDIA)]);
    let two = format!("{FIRST} {SECOND}");
    for (asked, expected) in [
        (request("", -1, &[]), Ok("all")),
        (request("", 0, &[]), Ok("")),
        (request("nvidia", 2, &[]), Ok(&*two)),
        (request("", 0, &["1", FIRST]), Ok(&*format!("1 {FIRST}"))),
        (request("acme.test", -1, &[]), Ok("x")),
        (
            request("cdi", 0, &["acme.test/gpu=x", "nvidia.com/gpu=0"]),
            Ok("x 0"),
        ),
        (request("", 3, &[]), Err("but this host has 2")),
        (
            request("", 0, &["2"]),
            Err("unresolvable CDI devices nvidia.com/gpu=2: the CDI files in"),
        ),
        (request("cdi", 0, &["0"]), Err("not a CDI name")),
        (
            request("amd", 1, &[]),
            Err("driver \"amd\" with capabilities: [[gpu]]"),
        ),
    ] {
        match (selected(&both, asked), expected) {
            (Err(said), Err(part)) => assert!(said.contains(part), "{said}"),
            (got, expected) => assert_eq!(got.as_deref().ok(), expected.ok(), "{got:?}"),
        }
    }
    let said = selected(&registry::<&str>(&[]), request("", -1, &[])).unwrap_err();
    assert!(said.contains("nvidia-ctk cdi generate"), "{said}");
}

#[test]
fn only_nvidias_runtime_reads_the_variable() {
    let ids = |nvidia_runtime, value: &str| {
        let config = ContainerConfig {
            nvidia_runtime,
            ..ContainerConfig::default()
        };
        let requests = select::requests(&config, &[format!("NVIDIA_VISIBLE_DEVICES={value}")]);
        Vec::from_iter(requests.into_iter().flat_map(|it| it.ids.unwrap())).join(" ")
    };
    assert_eq!(
        [ids(true, "0, 1"), ids(true, "void"), ids(false, "all")],
        ["0 1", "", ""]
    );
}

#[test]
fn edits_that_are_not_supported_are_refused_by_name() {
    for (edits, what) in [
        ("intelRdt: {closID: a}", "intelRdt"),
        ("netDevices: [{name: a}]", "netDevices"),
        ("hooks: [{hookName: poststop, path: /a}]", "a poststop hook"),
        (
            "deviceNodes: [{path: /a, type: p}]",
            "a device node of the type p",
        ),
        (
            "mounts: [{hostPath: /a, containerPath: /a, options: [idmap]}]",
            "the mount option idmap",
        ),
    ] {
        let file = acme(&format!(
            "{{name: a, containerEdits: {{{edits}}}}}, {{name: b}}"
        ));
        let registry = registry(&[("etc/a.yaml", file)]);
        let said = edited(&registry, &["a"]).unwrap_err();
        assert!(said.contains(&format!("needs {what}, which")), "{said}");
        assert!(edited(&registry, &["b"]).is_ok());
    }
}

#[test]
fn hardware_with_several_names_is_offered_once() {
    let with_nodes = |devices: &str| {
        let devices = devices.split(' ').map(|device| {
            let (name, nodes) = device.split_once('=').unwrap();
            let nodes = nodes
                .split('+')
                .map(|node| format!("{{path: /dev/{node}}},"));
            let nodes = String::from_iter(nodes);
            format!("{{name: '{name}', containerEdits: {{deviceNodes: [{nodes}]}}}},")
        });
        acme(&String::from_iter(devices))
    };
    for (file, expected) in [
        (
            NVIDIA.into(),
            &*format!("{FIRST} {SECOND} 0={FIRST} 1={SECOND}"),
        ),
        (OLDER.into(), "0"),
        // Partitions of one card, and cards that share a control node.
        (
            with_nodes("0:0=card+cap1 0:1=card+cap2 MIG-a=card+cap1"),
            "MIG-a 0:1 0:0=MIG-a",
        ),
        (with_nodes("pair=a+b 0=a 1=b 2=c"), "0 1 2 pair=0+1"),
        (with_nodes("all=dxg"), "all"),
        (
            acme(
                "{name: a, containerEdits: {env: [N=1]}}, {name: b, containerEdits: {env: [N=2]}}",
            ),
            "a b",
        ),
    ] {
        let offer = registry(&[("etc/a.yaml", file)]).offer(&[], &Offer::default());
        assert_eq!(offered(&offer), expected);
    }
}

#[test]
fn an_offer_outlasts_a_broken_file_but_not_a_removed_one() {
    let top = tempfile::tempdir().unwrap();
    let write = |name, content: &str| std::fs::write(top.path().join(name), content).unwrap();
    let read = || Registry::read(&[top.path().to_owned()]);
    write("a.yaml", NVIDIA);
    let before = read().offer(&[], &Offer::default());
    assert_eq!(
        read().offer(&["nvidia.com/gpu".into()], &before),
        Offer::default()
    );
    write("b.yaml", NVIDIA);
    assert_eq!(read().offer(&[], &before), before);
    write("a.yaml", "");
    write("b.yaml", "");
    assert_eq!(read().offer(&[], &before), before);
    // The other file is still broken.
    std::fs::remove_file(top.path().join("a.yaml")).unwrap();
    assert_eq!(read().offer(&[], &before), Offer::default());
}
