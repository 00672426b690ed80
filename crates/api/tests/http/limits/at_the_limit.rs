//! Each list and map of a service at its limit, through the API and the leader's loops, with little memory.

use super::fields::{self, Field, Kind};
use api::limits::max_entries;
use model::actor::{Actor, Grant, STACK_LABEL, UserRole};
use model::secret_or_config::SecretOrConfigData;
use model::{
    Change, Cluster, Driver, Meta, NetworkSpec, Node, Proposal, SecretOrConfig, SecretOrConfigKind,
    SecretOrConfigSpec, Timestamp,
};
use serde_json::{Value, json};
use std::process::Command;
use std::sync::Arc;
use store::Store;

/// The memory that the test's process may have, in KiB.
const MEMORY: usize = 256 << 10;
/// Set in the process that has this cap.
const CAPPED: &str = "STARLING_TEST_IS_CAPPED";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    /// The tasks of a deployer's service start.
    Runs,
    /// The same, but only for an admin.
    RunsForAdmin,
    /// The service is accepted, and its tasks wait for something that the cluster lacks.
    Waits,
    /// Validation knows fewer valid entries than the limit allows.
    Invalid,
}

/// A valid entry with this number, and what becomes of a service with as many as the limit allows.
fn entry(path: &str, n: usize) -> (Value, Outcome) {
    use Outcome::{Invalid, Runs, RunsForAdmin, Waits};
    let file = || json!({"Name": format!("f{n}"), "UID": "0", "GID": "0", "Mode": 0o444});
    let path = path.trim_start_matches("TaskTemplate.");
    match path.trim_start_matches("ContainerSpec.") {
        "Labels"
        | "Command"
        | "Args"
        | "Groups"
        | "Healthcheck.Test"
        | "DNSConfig.Search"
        | "DNSConfig.Options"
        | "Networks.DriverOpts"
        | "Mounts.VolumeOptions.Labels" => (json!("a"), Runs),
        "Env" => (json!(format!("V{n}={{{{.Task.ID}}}}")), Runs),
        "Hosts" => (json!(format!("10.0.0.1 h{n}")), Runs),
        "DNSConfig.Nameservers" => (json!("10.0.0.1"), Runs),
        "CapabilityAdd" | "CapabilityDrop" => (json!("CHOWN"), Runs),
        "Sysctls" | "Mounts.VolumeOptions.DriverConfig.Options" => (json!("1"), RunsForAdmin),
        "Mounts" => (volume(n), Runs),
        "Secrets" => (
            json!({"SecretID": "secret", "SecretName": "secret", "File": file()}),
            Runs,
        ),
        "Configs" => (
            json!({"ConfigID": "config", "ConfigName": "config", "File": file()}),
            Runs,
        ),
        "Starling.SecretEnv" => {
            let variable = format!("V{n}");
            (
                json!({"SecretID": "secret", "SecretName": "secret", "Variable": variable}),
                Runs,
            )
        }
        "Starling.Devices" => {
            let path = format!("/dev/d{n}");
            (
                json!({"HostPath": path, "ContainerPath": path, "Permissions": "r"}),
                RunsForAdmin,
            )
        }
        "Starling.DependsOn" => (
            json!({"Service": format!("shop_{n}"), "Condition": "started"}),
            Waits,
        ),
        "Networks" => (json!({"Target": format!("net{n}")}), Runs),
        "Networks.Aliases" => (json!(format!("a{n}")), Runs),
        "EndpointSpec.Ports" => (json!({"TargetPort": 80, "PublishedPort": 10_000 + n}), Runs),
        "Placement.Constraints" => (json!(format!("node.labels.l{n}!=a")), Runs),
        "Placement.Preferences" => (
            json!({"Spread": {"SpreadDescriptor": format!("node.labels.l{n}")}}),
            Runs,
        ),
        "Placement.Platforms" => (json!({"OS": format!("os{n}")}), Waits),
        "Resources.Reservations.GenericResources" => (
            json!({"DiscreteResourceSpec": {"Kind": format!("k{n}"), "Value": 1}}),
            Waits,
        ),
        "Ulimits" => (json!({"Name": "nofile"}), Invalid),
        "LogDriver.Options" => (json!("a"), Invalid),
        "Mounts.TmpfsOptions.Options" => (json!(["exec"]), Runs),
        other if other.starts_with("PluginSpec.") => (Value::Null, Invalid),
        other => panic!("the new list or map {other} needs an entry here"),
    }
}

fn volume(n: usize) -> Value {
    let source = format!("shop_{n}_{{{{.Task.Slot}}}}");
    json!({"Type": "volume", "Source": source, "Target": format!("/v{n}")})
}

/// A service of the stack `shop` with `field` at its limit. Its volume makes the scheduler place each task by itself.
fn service(field: &Field) -> Value {
    let path = field.path();
    let mut mounts = vec![volume(0)];
    if path.contains("TmpfsOptions") {
        mounts.insert(0, json!({"Type": "tmpfs", "Target": "/t"}));
    }
    let mut spec = json!({
        "Name": "shop_web",
        "Labels": {STACK_LABEL: "shop"},
        "TaskTemplate": {"ContainerSpec": {"Image": "a", "Mounts": mounts, "Healthcheck": {"Test": ["CMD", "a"]}}},
        "Mode": {"Replicated": {"Replicas": 2}},
    });
    let networks = match path.starts_with("Networks") {
        true => &mut spec["Networks"],
        false => &mut spec["TaskTemplate"]["Networks"],
    };
    *networks = json!([{"Target": "net0"}]);
    let (value, limit) = (field.at(&mut spec), max_entries(&path));
    if field.kind == Kind::List {
        let mut list = value.as_array().cloned().unwrap_or_default();
        list.extend((list.len()..limit).map(|n| entry(&path, n).0));
        *value = list.into();
    } else {
        let mut map = value.as_object().cloned().unwrap_or_default();
        map.extend((map.len()..limit).map(|n| (format!("net.k{n}"), entry(&path, n).0)));
        *value = map.into();
    }
    spec
}

fn apply(store: &mut Store, change: Change) {
    let proposal = Proposal {
        request: None,
        at: Timestamp(1),
        changes: vec![change],
    };
    assert_eq!(
        store.apply(store.index() + 1, &[proposal]).outcomes,
        [Ok(())]
    );
}

/// The cluster and the nodes of the fake, and all that the entries refer to.
fn state(fake: &crate::Fake) -> Store {
    let (mut store, fake) = (Store::new(), fake.state());
    let labels = || model::Labels::from([(STACK_LABEL.into(), "shop".into())]);
    let mut cluster = Cluster::clone(fake.cluster.as_ref().expect("a cluster"));
    cluster.spec.volume_claims = true;
    apply(&mut store, Change::CreateCluster(cluster.into()));
    let format = model::feature::Release::OLDEST_IN_SWARM.format();
    apply(&mut store, Change::RaiseFormat { format });
    for found in &fake.nodes {
        let mut node = Node::clone(&found.node);
        let can = node.description.as_mut().expect("a description");
        can.features = model::feature::Release::OLDEST_IN_SWARM.features();
        can.allows_privileged = true;
        apply(&mut store, Change::CreateNode(node.into()));
    }
    for kind in [SecretOrConfigKind::Secret, SecretOrConfigKind::Config] {
        let spec = SecretOrConfigSpec {
            name: kind.name().into(),
            labels: labels(),
            data: SecretOrConfigData(vec![b'a'].into()),
            ..SecretOrConfigSpec::default()
        };
        let object = SecretOrConfig {
            id: kind.name().into(),
            kind,
            meta: Meta::default(),
            spec: spec.into(),
        };
        apply(&mut store, Change::CreateSecretOrConfig(object.into()));
    }
    for n in 0..max_entries("Networks") {
        let name = format!("net{n}");
        let spec = NetworkSpec {
            name: name.clone(),
            labels: labels(),
            driver: Driver {
                name: model::network::OVERLAY.into(),
                ..Driver::default()
            },
            ingress: false,
            ..NetworkSpec::default_ingress()
        };
        let network = allocator::network(&store, name.into(), Arc::new(spec));
        apply(
            &mut store,
            Change::CreateNetwork(network.expect("a subnet").into()),
        );
    }
    store
}

/// Runs this test again in a process with a cap on its memory.
fn run_capped() {
    let thread = std::thread::current();
    let output = Command::new("sh")
        .args(["-c", &format!("ulimit -d {MEMORY} && exec \"$@\""), "sh"])
        .arg(std::env::current_exe().expect("the test program"))
        .args([
            "--exact",
            "--nocapture",
            thread.name().expect("the test's name"),
        ])
        .env(CAPPED, "1")
        .output()
        .expect("a shell");
    let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    print!("{out}{err}");
    assert!(output.status.success() && out.contains(" 1 passed"));
}

#[tokio::test]
async fn each_list_of_a_service_at_its_limit_is_placed_with_little_memory() {
    if std::env::var_os(CAPPED).is_none() {
        return run_capped();
    }
    let (server, fake) = crate::start();
    let state = state(&fake);
    let mut grant = Grant::of(UserRole::Deployer);
    grant.stacks.insert("shop".into());
    grant.ports.push(1..=u16::MAX);
    let deployer = Actor::new("ci", grant);
    let mut lists = fields::of::<api_types::service::ServiceSpec>();
    lists.retain(|field| field.kind != Kind::Text);
    let mut wrong = Vec::new();
    let mut previous = String::new();
    for field in lists {
        let (path, began) = (field.path(), std::time::Instant::now());
        // A list of lists appears twice. Its inner ones have a name and a value.
        let is_inner = std::mem::replace(&mut previous, path.clone()) == path;
        let expected = if is_inner {
            Outcome::Invalid
        } else {
            entry(&path, 0).1
        };
        fake.state().services.clear();
        let response = server.post("/services/create", service(&field)).await;
        assert!(
            !response.text().contains("the limit is"),
            "{}",
            response.text()
        );
        let outcome = if response.status.is_success() {
            let write = fake.state().writes.pop().expect("a write");
            let admitted = access::admit(&state, &deployer, write.clone());
            let (is_admitted, write) = (admitted.is_ok(), admitted.unwrap_or(write));
            let plan = leader::plan(state.clone(), Timestamp(2), &Default::default(), write);
            match (plan.expect(&path).start.len(), is_admitted) {
                (2, true) => Outcome::Runs,
                (2, false) => Outcome::RunsForAdmin,
                _ => Outcome::Waits,
            }
        } else {
            Outcome::Invalid
        };
        println!("{path}: {outcome:?} in {:.0?}", began.elapsed());
        if outcome != expected {
            wrong.push(format!("{path}: {outcome:?}: {:.300}", response.text()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
