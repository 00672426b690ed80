//! GPUs and other CDI devices, on one host and in a stack.

use compose::containers::{Peers, templates};
use compose::{Error, Project, Texts};
use serde_json::{Value, json};

fn project(keys: &str) -> Project {
    let text = format!("services: {{web: {{image: i, {keys}}}}}");
    super::load(&[("compose.yaml", &text)]).unwrap().project
}

fn reserving(device: &str) -> String {
    format!("deploy: {{resources: {{reservations: {{devices: [{{{device}}}]}}}}}}")
}

fn on_one_host(keys: &str) -> Value {
    let templates = templates(&project(keys), &Texts::new(), &mut Vec::new()).unwrap();
    json!(
        templates["web"]
            .replica(1, &Peers::new())
            .unwrap()
            .host_config
    )
}

/// The reservations, as `KIND=NAME` or `KIND*COUNT`.
fn in_a_stack(keys: &str) -> Result<String, Error> {
    let stack = compose::stack::convert(&project(keys), &Texts::new(), &mut Vec::new())?;
    let resources = stack.services[0].task_template.resources.clone().unwrap();
    let reserved = resources.reservations.unwrap_or_default().generic_resources;
    let shown = reserved
        .into_iter()
        .map(|it| match (it.named, it.discrete) {
            (Some(it), _) => format!("{}={}", it.kind, it.value),
            (_, it) => it.map(|it| format!("{}*{}", it.kind, it.value)).unwrap(),
        });
    Ok(Vec::from_iter(shown).join(" "))
}

#[test]
fn one_host_gets_the_requests_of_docker_compose() {
    let request = |driver: &str, count: i64, ids: Value, capabilities: Value| json!([{"Driver": driver, "Count": count, "DeviceIDs": ids, "Capabilities": capabilities, "Options": {}}]);
    let gpu = || json!([["gpu"]]);
    for (keys, expected) in [
        ("gpus: all".into(), request("", -1, json!(null), gpu())),
        (
            reserving("driver: nvidia, count: 1, capabilities: [gpu]"),
            request("nvidia", 1, json!(null), gpu()),
        ),
        (
            reserving("driver: cdi, device_ids: [nvidia.com/gpu=all], capabilities: [gpu]"),
            request("cdi", 0, json!(["nvidia.com/gpu=all"]), gpu()),
        ),
        (
            "devices: ['a.test/gpu=1:0', /dev/fuse]".into(),
            request("cdi", 0, json!(["a.test/gpu=1:0"]), json!(null)),
        ),
    ] {
        let host = on_one_host(&keys);
        assert_eq!(host["DeviceRequests"], expected, "{keys}");
        assert!(!host["Devices"].to_string().contains("gpu"), "{keys}");
    }
}

#[test]
fn a_stack_reserves_its_devices() {
    for (keys, expected) in [
        ("gpus: all".into(), "nvidia.com/gpu=all"),
        ("gpus: [{driver: amd, count: 2}]".into(), "amd.com/gpu*2"),
        ("gpus: [{count: 0}]".into(), ""),
        ("devices: [a.test/nic=x, /dev/fuse]".into(), "a.test/nic=x"),
        (
            reserving("driver: nvidia, count: 1, capabilities: [gpu]"),
            "nvidia.com/gpu*1",
        ),
        (
            reserving("device_ids: ['0', '3'], capabilities: [gpu]"),
            "nvidia.com/gpu=0 nvidia.com/gpu=3",
        ),
        (
            reserving("driver: cdi, device_ids: [a.test/gpu=all], capabilities: [gpu]"),
            "a.test/gpu=all",
        ),
    ] {
        assert_eq!(in_a_stack(&keys).unwrap(), expected, "{keys}");
    }
    for (device, why) in [
        ("capabilities: [tpu]", "names no vendor"),
        (
            "driver: cdi, device_ids: ['0'], capabilities: [gpu]",
            "not a CDI name",
        ),
    ] {
        let said = in_a_stack(&reserving(device)).unwrap_err().to_string();
        assert!(
            said.contains("reservations.devices: ") && said.contains(why),
            "{said}"
        );
    }
}
