//! Tests that a spec is echoed as it was sent, or is refused with the name of the field.

use super::{service, service_spec, settle_additions};
use crate::ApiError;
use api_types::service::ServiceSpec;
use http::StatusCode;
use model::service::{Revision, RevisionCause};
use model::{Meta, Service, ServiceId};
use serde_json::Value;
use std::sync::Arc;

pub(super) fn read(text: &str) -> Result<model::ServiceSpec, ApiError> {
    let sent: ServiceSpec = api_types::from_json(text.as_bytes()).expect("JSON");
    let additions = sent.starling.clone();
    let mut spec = service_spec(sent)?;
    settle_additions(&mut spec, additions, None)?;
    Ok(spec)
}

pub(super) fn object(spec: model::ServiceSpec) -> Service {
    Service {
        id: ServiceId::from("s"),
        meta: Meta::default(),
        spec: Arc::new(spec),
        previous_spec: None,
        dependency_wait: None,
        canary: None,
        handover: Default::default(),
        spec_version: 1,
        update_status: None,
        history: Vec::new(),
        job: None,
        schedule_status: Default::default(),
        endpoint: Default::default(),
    }
}

/// The spec that the API returns after `text` was sent.
fn echo(text: &str) -> Value {
    let spec = read(text).expect("a valid spec");
    serde_json::to_value(service(&object(spec), None, false).spec).expect("JSON")
}

#[track_caller]
fn check_echo(text: &str) {
    let mut expected = serde_json::from_str::<Value>(text).expect("JSON");
    if expected.get("EndpointSpec").is_none() {
        expected["EndpointSpec"] = serde_json::json!({"Mode": "vip"});
    }
    assert_eq!(echo(text), expected);
}

#[test]
fn specs_from_the_docker_cli_are_echoed() {
    check_echo(
        r#"{"Name":"web","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:latest@sha256:0123456789012345678901234567890123456789012345678901234567890123","Init":false,"DNSConfig":{}},"Resources":{"Limits":{},"Reservations":{}},"Placement":{"Platforms":[{"Architecture":"amd64","OS":"linux"}]},"ForceUpdate":0},"Mode":{"Replicated":{"Replicas":2}},"EndpointSpec":{"Mode":"vip"}}"#,
    );
    check_echo(
        r#"{"Name":"rich","Labels":{"a":"b"},"TaskTemplate":{"ContainerSpec":{"Image":"busybox:1","Args":["sh","-c","x"],"Command":["/bin/sh"],"Hostname":"h","Env":["A=1"],"Dir":"/d","User":"1:2","Privileges":{"CredentialSpec":null,"SELinuxContext":null,"NoNewPrivileges":true},"Init":false,"StopSignal":"SIGINT","ReadOnly":true,"Mounts":[{"Type":"bind","Source":"/a","Target":"/b","ReadOnly":true,"BindOptions":{"Propagation":"rslave"}},{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"SizeBytes":65536,"Mode":448}}],"StopGracePeriod":30000000000,"Hosts":["1.2.3.4 h"],"Sysctls":{"net.ipv4.ip_forward":"1"},"CapabilityAdd":["CAP_NET_ADMIN"],"CapabilityDrop":["CAP_CHOWN"],"Ulimits":[{"Name":"nofile","Hard":20,"Soft":10}]},"Resources":{"Limits":{"NanoCPUs":500000000,"Pids":7},"Reservations":{"MemoryBytes":67108864}},"RestartPolicy":{"Condition":"on-failure","Delay":5000000000,"MaxAttempts":0,"Window":1000000000},"Placement":{"Constraints":["node.role==worker"],"MaxReplicas":3},"Networks":[{"Target":"hostnetwork00000000000000"}],"LogDriver":{"Name":"json-file","Options":{"max-size":"1m"}},"ForceUpdate":3},"Mode":{"Replicated":{"Replicas":1}},"UpdateConfig":{"Parallelism":2,"Delay":1,"FailureAction":"pause","Monitor":5000000000,"MaxFailureRatio":0.5,"Order":"stop-first"},"RollbackConfig":{"Parallelism":1,"FailureAction":"continue","MaxFailureRatio":0,"Order":"start-first"},"EndpointSpec":{"Mode":"dnsrr"}}"#,
    );
}

#[test]
fn all_container_fields_are_echoed() {
    check_echo(
        r#"{"Name":"all","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"busybox:1","Hostname":"{{.Service.Name}}","Groups":["7","wheel"],"Privileges":{"CredentialSpec":null,"SELinuxContext":{"Disable":false,"User":"u","Role":"r","Type":"t","Level":"l"},"Seccomp":{"Mode":"custom","Profile":"e30="},"AppArmor":{"Mode":"disabled"},"NoNewPrivileges":false},"Init":true,"TTY":true,"OpenStdin":true,"Mounts":[{"Type":"volume","Source":"v1","Target":"/v","VolumeOptions":{"NoCopy":true,"Labels":{"a":"b"},"Subpath":"s/t","DriverConfig":{"Name":"local","Options":{"type":"tmpfs"}}}},{"Type":"volume","Target":"/w"},{"Type":"bind","Source":"/a","Target":"/b","ReadOnly":true,"Consistency":"cached","BindOptions":{"Propagation":"rprivate","NonRecursive":true,"CreateMountpoint":true,"ReadOnlyNonRecursive":true}},{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"SizeBytes":1,"Mode":1023,"Options":[["noexec"],["uid","7"]]}}],"Healthcheck":{"Test":["CMD-SHELL","true"],"Interval":1000000,"Timeout":2000000,"StartPeriod":3000000,"StartInterval":4000000,"Retries":5},"DNSConfig":{"Nameservers":["1.1.1.1"],"Search":["a"],"Options":["ndots:1"]},"Secrets":[{"File":{"Name":"s","UID":"0","GID":"1","Mode":292},"SecretID":"i","SecretName":"n"}],"Configs":[{"File":{"Name":"/c","UID":"0","GID":"0","Mode":256},"ConfigID":"j","ConfigName":"m"},{"Runtime":{},"ConfigID":"k","ConfigName":"o"}],"Isolation":"default","OomScoreAdj":-5},"Resources":{"Reservations":{"GenericResources":[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]}},"Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.rack"}}]},"ForceUpdate":1,"Runtime":"container"},"Mode":{"Global":{}},"UpdateConfig":{"Parallelism":0,"FailureAction":"rollback","MaxFailureRatio":1,"Order":"start-first"},"Starling":{"ProgressDeadline":120000000000,"DrainPeriod":5000000000,"Devices":[{"HostPath":"/dev/a","ContainerPath":"/dev/b","Permissions":"rw"}],"Privileged":true,"SecretEnv":[{"SecretID":"i","SecretName":"n","Variable":"V"}]}}"#,
    );
    for mode in [
        r#"{"ReplicatedJob":{"MaxConcurrent":2,"TotalCompletions":4}}"#,
        r#"{"ReplicatedJob":{"MaxConcurrent":1,"TotalCompletions":1}}"#,
        r#"{"GlobalJob":{}}"#,
        r#"{"Replicated":{"Replicas":0}}"#,
    ] {
        check_echo(&format!(
            r#"{{"Name":"job","Labels":{{}},"TaskTemplate":{{"ContainerSpec":{{"Image":"i"}},"ForceUpdate":0}},"Mode":{mode}}}"#
        ));
    }
    check_echo(
        r#"{"Name":"off","Labels":{},"TaskTemplate":{"ContainerSpec":{"Image":"i"},"ForceUpdate":0},"Mode":{"Replicated":{"Replicas":0}},"Starling":{"Stopped":{"Replicas":3},"AutoRebalance":true}}"#,
    );
}

#[test]
fn defaults_are_inserted_on_request() {
    let spec = read(r#"{"Name":"w","TaskTemplate":{"ContainerSpec":{"Image":"i"}}}"#)
        .expect("a valid spec");
    let shown = serde_json::to_value(service(&object(spec), None, true).spec).expect("JSON");
    let at = |path: &str| shown.pointer(path).cloned().unwrap_or_default();
    assert_eq!(at("/Mode/Replicated/Replicas"), 1);
    assert_eq!(at("/UpdateConfig/Monitor"), 5_000_000_000_u64);
    assert_eq!(at("/RollbackConfig/Order"), "");
    assert_eq!(at("/TaskTemplate/RestartPolicy/Condition"), "any");
    assert_eq!(at("/TaskTemplate/RestartPolicy/Delay"), 5_000_000_000_u64);
    assert_eq!(
        at("/TaskTemplate/ContainerSpec/StopGracePeriod"),
        10_000_000_000_u64
    );
    assert!(at("/TaskTemplate/Resources/Limits").is_object());
    let job = read(r#"{"Name":"w","TaskTemplate":{"ContainerSpec":{"Image":"i"}},"Mode":{"ReplicatedJob":{"MaxConcurrent":3}}}"#).expect("a job");
    let shown = serde_json::to_value(service(&object(job), None, true).spec).expect("JSON");
    assert_eq!(shown["Mode"]["ReplicatedJob"]["TotalCompletions"], 3);
    assert!(shown.get("UpdateConfig").is_none());
}

#[test]
fn the_default_endpoint_mode_is_shown_and_replaces_no_task() {
    let with = |endpoint: &str| read(&format!(r#"{{"EndpointSpec":{endpoint}}}"#)).expect("a spec");
    for endpoint in [
        "null",
        "{}",
        r#"{"Mode":"vip"}"#,
        r#"{"Ports":[{"TargetPort":80}]}"#,
    ] {
        let stored = with(endpoint);
        let shown =
            serde_json::to_value(service(&object(stored.clone()), None, false)).expect("JSON");
        assert_eq!(shown["Spec"]["EndpointSpec"]["Mode"], "vip");
        assert_eq!(shown["Endpoint"]["Spec"]["Mode"], "vip");
        let replaces = |sent: &str| {
            let mut new = with(sent);
            super::keep_default_mode(&mut new, &stored);
            new.replaces_tasks_of(&stored)
        };
        assert!(
            !replaces(&shown["Spec"]["EndpointSpec"].to_string()),
            "{endpoint}"
        );
        assert_eq!(replaces("{}"), endpoint.contains("Ports"), "{endpoint}");
        assert!(replaces(r#"{"Mode":"dnsrr"}"#));
        assert!(replaces(r#"{"Mode":"vip","Ports":[{"TargetPort":81}]}"#));
    }
}

#[test]
fn the_host_network_is_stored_by_id() {
    let spec = echo(
        r#"{"Name":"w","TaskTemplate":{"ContainerSpec":{"Image":"i"},"Networks":[{"Target":"host"}]}}"#,
    );
    assert_eq!(
        spec["TaskTemplate"]["Networks"][0]["Target"],
        model::task::HOST_NETWORK_ID
    );
    let deprecated = echo(
        r#"{"Name":"w","TaskTemplate":{"ContainerSpec":{"Image":"i"}},"Networks":[{"Target":"host"}]}"#,
    );
    assert_eq!(
        spec["TaskTemplate"]["Networks"],
        deprecated["TaskTemplate"]["Networks"]
    );
}

/// Asserts that `spec` is refused with `status` and a message that contains `text`.
#[track_caller]
fn check_refused(spec: &str, status: StatusCode, text: &str) {
    let error = read(spec).expect_err(spec);
    assert_eq!(error.status, status, "{spec}: {error}");
    assert!(error.message.contains(text), "{spec}: {error}");
}

#[test]
fn unimplemented_fields_are_refused_by_name() {
    for (container, field) in [
        (
            r#""Privileges":{"CredentialSpec":{"Config":"c"}}"#,
            "CredentialSpec",
        ),
        (
            r#""Mounts":[{"Type":"cluster","Source":"v","Target":"/v"}]"#,
            "the mount type cluster",
        ),
        (
            r#""Mounts":[{"Type":"volume","Target":"/v","VolumeOptions":{"DriverConfig":{"Name":"nfs"}}}]"#,
            "the volume driver nfs",
        ),
    ] {
        let spec = format!(
            r#"{{"Name":"w","TaskTemplate":{{"ContainerSpec":{{"Image":"i",{container}}}}}}}"#
        );
        check_refused(&spec, StatusCode::NOT_IMPLEMENTED, field);
    }
    for (rest, field) in [
        (
            r#""TaskTemplate":{"LogDriver":{"Name":"splunk"}}"#,
            "LogDriver splunk",
        ),
        (
            r#""TaskTemplate":{"LogDriver":{"Options":{"syslog-tls-key":"a"}}}"#,
            "LogDriver syslog over TLS",
        ),
        (r#""TaskTemplate":{"Runtime":"plugin"}"#, "PluginSpec"),
    ] {
        check_refused(
            &format!(r#"{{"Name":"w",{rest}}}"#),
            StatusCode::NOT_IMPLEMENTED,
            field,
        );
    }
}

#[test]
fn the_stop_delay_comes_from_a_label_of_the_service() {
    let spec = |value: &str| {
        format!(
            r#"{{"Name":"w","Labels":{{"starling.stop-delay":"{value}"}},"TaskTemplate":{{"ContainerSpec":{{"Image":"i"}}}}}}"#
        )
    };
    for (value, seconds) in [("1m30s", Some(90)), ("0", None), ("0s", None)] {
        let delay = read(&spec(value)).expect("a valid spec").stop_delay;
        assert_eq!(delay.map(|delay| delay.as_secs()), seconds);
    }
    for value in ["20", "-1s", "soon", ""] {
        check_refused(
            &spec(value),
            StatusCode::BAD_REQUEST,
            "label starling.stop-delay",
        );
    }
    let misplaced = r#"{"Name":"w","TaskTemplate":{"ContainerSpec":{"Image":"i","Labels":{"starling.stop-delay":"1s"}}}}"#;
    check_refused(misplaced, StatusCode::BAD_REQUEST, "deploy.labels");
    let mut job = read(&spec("1s")).expect("a valid spec");
    job.mode = model::Mode::GlobalJob;
    let refusal = model::validate::service(&job).expect_err("a job");
    assert!(refusal.to_string().contains("stop delay"), "{refusal}");
}

#[test]
fn nonsense_is_refused() {
    for (rest, text) in [
        (
            r#""Mode":{"Global":{},"Replicated":{}}"#,
            "one service mode",
        ),
        (r#""UpdateConfig":{"Order":"sideways"}"#, "order"),
        (
            r#""UpdateConfig":{"Delay":-1}"#,
            "rpc error: code = InvalidArgument desc = TaskSpec: update-delay cannot be negative",
        ),
        (
            r#""RollbackConfig":{"Monitor":-1}"#,
            "TaskSpec: rollback-monitor cannot be negative",
        ),
        (
            r#""UpdateConfig":{"FailureAction":"explode"}"#,
            "failure action",
        ),
        (r#""EndpointSpec":{"Mode":"x"}"#, "invalid resolution mode"),
        (
            r#""TaskTemplate":{"RestartPolicy":{"Condition":"maybe"}}"#,
            "invalid RestartCondition: \"maybe\"",
        ),
        (
            r#""TaskTemplate":{"RestartPolicy":{"Delay":-5}}"#,
            "TaskSpec: restart-delay cannot be negative",
        ),
        (
            r#""TaskTemplate":{"RestartPolicy":{"Window":-5}}"#,
            "TaskSpec: restart-window cannot be negative",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Healthcheck":{"Interval":-5}}}"#,
            "Interval in HealthConfig cannot be less than 1ms",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Healthcheck":{"Retries":-1}}}"#,
            "Retries in HealthConfig cannot be negative",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Secrets":[{"SecretID":"a","SecretName":"b"}]}}"#,
            "malformed secret reference, no target provided",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Configs":[{"ConfigID":"a","ConfigName":"b"}]}}"#,
            "malformed config reference, no target provided",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Configs":[{"ConfigID":"a","File":{},"Runtime":{}}]}}"#,
            "a File and a Runtime target",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Privileges":{"Seccomp":{"Mode":"odd"}}}}"#,
            "Seccomp.Mode: 'odd'",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Privileges":{"Seccomp":{"Mode":"unconfined","Profile":"e30="}}}}"#,
            "only be given with the mode custom",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Privileges":{"Seccomp":{"Mode":"custom","Profile":"AAAA"}}}}"#,
            "not a JSON profile",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Privileges":{"AppArmor":{"Mode":"odd"}}}}"#,
            "AppArmor.Mode",
        ),
        (
            r#""TaskTemplate":{"Resources":{"Reservations":{"GenericResources":[{}]}}}"#,
            "either a NamedResourceSpec or a DiscreteResourceSpec",
        ),
        (
            r#""TaskTemplate":{"Placement":{"Preferences":[{}]}}"#,
            "only Spread",
        ),
        (r#""Starling":{"ProgressDeadline":-1}"#, "ProgressDeadline"),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Image":"UPPER"}}"#,
            "not a valid repository",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Image":"i","Mounts":[{"Type":"odd","Target":"/x"}]}}"#,
            "invalid MountType",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Image":"i","Mounts":[{"Type":"bind","TmpfsOptions":{}}]}}"#,
            "another type",
        ),
        (
            r#""TaskTemplate":{"ContainerSpec":{"Image":"i","Isolation":"hyperv"}}"#,
            "Isolation",
        ),
        (r#""TaskTemplate":{"Runtime":"attachment"}"#, "Runtime"),
    ] {
        check_refused(
            &format!(r#"{{"Name":"w",{rest}}}"#),
            StatusCode::BAD_REQUEST,
            text,
        );
    }
}

#[test]
fn values_from_windows_files_have_no_carriage_return() {
    let spec = read(
        r#"{"Name":"w","Labels":{"a":"1\r"},"TaskTemplate":{"ContainerSpec":{"Image":"i","Labels":{"b\r":"2\r\n"}},"Placement":{"Constraints":["node.labels.rack==7\r"],"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.rack\r"}}]},"LogDriver":{"Name":"json-file","Options":{"max-size":"1m\r"}}}}"#,
    )
    .expect("a valid spec");
    let label = |labels: &model::Labels| labels.clone().into_iter().next();
    let (task, container_labels) = (&spec.task, &spec.task.container.labels);
    assert_eq!(label(&spec.labels), Some(("a".into(), "1".into())));
    assert_eq!(label(container_labels), Some(("b".into(), "2".into())));
    let placement = task.placement.as_ref().expect("a placement");
    assert_eq!(placement.constraints, ["node.labels.rack==7"]);
    assert_eq!(placement.preferences, ["node.labels.rack"]);
    model::validate::service(&spec).expect("a valid log size");
    let sent = |text: &str| api_types::from_json(text.as_bytes()).expect("a spec");
    let warning = |text: &str| super::line_end_warning(&sent(text));
    let message = warning(
        r#"{"Labels":{"a":"1\r"},"TaskTemplate":{"Placement":{"Constraints":["node.labels.rack==7\r"]}}}"#,
    );
    let message = message.expect("a warning");
    assert!(message.contains("'1', 'node.labels.rack==7'"), "{message}");
    assert_eq!(warning(r#"{"Labels":{"a":"1\r\n2"}}"#), None);
    // A line break inside a value is intentional.
    let spec = read(r#"{"Name":"w","Labels":{"a":"1\r\n2"}}"#).expect("a valid spec");
    assert_eq!(spec.labels["a"], "1\r\n2");
}

#[test]
fn the_history_marks_the_default_rollback_target() {
    let with = |image: &str, replicas: u64| {
        let text = format!(
            r#"{{"Name":"w","TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}},"Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#
        );
        Arc::new(read(&text).expect("a valid spec"))
    };
    let revision = |number, spec: &Arc<model::ServiceSpec>| Revision {
        number,
        spec: spec.clone(),
        created_at: model::Timestamp(0),
        cause: RevisionCause::Update,
        user: String::new(),
        is_unpromoted: false,
    };
    let specs = [with("app:1", 3), with("app:2", 3), with("app:2", 5)];
    let mut service = object(specs[1].as_ref().clone());
    let target = |service: &Service| {
        let history = super::history(service).into_iter();
        let targets = history.filter_map(|r| Some((r.number, r.rollback?.diff)));
        let paths = |diff: Vec<api_types::starling::Difference>| {
            diff.into_iter().map(|d| d.path).collect::<Vec<_>>()
        };
        let targets: Vec<_> = targets.map(|(n, diff)| (n, paths(diff))).collect();
        let summary = super::service(service, None, false).starling;
        let reported = summary.map_or(0, |s| s.rollback_to);
        assert_eq!(reported, targets.first().map_or(0, |(number, _)| *number));
        targets
    };
    assert_eq!(target(&service), []);

    service.previous_spec = Some(specs[0].clone());
    service.history = vec![revision(1, &specs[0]), revision(2, &specs[1])];
    let image = "TaskTemplate.ContainerSpec.Image".to_owned();
    assert_eq!(target(&service), [(1, vec![image])]);
    assert_eq!(super::rollback_warning(&service), None);

    // The service was scaled since. Docker's rollback undoes the scaling and keeps the image.
    service.previous_spec = Some(specs[1].clone());
    service.spec = specs[2].clone();
    service.history[1].spec = specs[2].clone();
    let replicas = "Mode.Replicated.Replicas".to_owned();
    assert_eq!(target(&service), [(2, vec![replicas])]);
    let warning = super::rollback_warning(&service).expect("a warning");
    for part in [
        "Mode.Replicated.Replicas",
        "stays at revision 2 (image app:2)",
        "rollback --to 1 w",
    ] {
        assert!(warning.contains(part), "{warning}");
    }

    // Two builds of one tag differ only in their pins.
    let builds = ["sha256:aa", "sha256:bb"].map(|id| {
        let mut spec = specs[0].as_ref().clone();
        let pin = &mut Arc::make_mut(&mut spec.task).image_pin;
        pin.get_or_insert_default().id = id.into();
        Arc::new(spec)
    });
    service.previous_spec = Some(builds[0].clone());
    service.spec = builds[1].clone();
    service.history = vec![revision(1, &builds[0]), revision(2, &builds[1])];
    assert_eq!(target(&service), [(1, vec!["ImageID".to_owned()])]);
    let ids = super::history(&service).into_iter().map(|it| it.image_id);
    assert_eq!(Vec::from_iter(ids), ["sha256:aa", "sha256:bb"]);
}
