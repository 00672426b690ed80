//! The requests and tasks of deployers. `access` tests the rules themselves.

use super::*;
use model::actor::{Actor, Grant, STACK_LABEL, UserRole};
use model::network::{OVERLAY, Port, Protocol, PublishMode};
use model::secret_or_config::{ConfigRef, FileTarget};
use model::service::EndpointSpec;
use model::stack::SHARED_LABEL;
use model::task::NetworkAttachment;
use model::{Driver, NetworkSpec, SecretOrConfigKind, SecretOrConfigSpec};

/// Creates the service `shop_web` as a deployer of `shop`.
fn deploy(
    harness: &mut Harness,
    change: impl FnOnce(&mut TaskSpec),
) -> Result<Written, ControlError> {
    let mut spec = changed(&replicated("shop_web", 1), change);
    spec.labels.insert(STACK_LABEL.into(), "shop".into());
    ask(harness, Write::CreateService(Arc::new(spec)))
}

fn shop() -> Grant {
    let mut grant = Grant::of(UserRole::Deployer);
    grant.stacks.insert("shop".into());
    grant.ports.push(8100..=8100);
    grant
}

/// Sends a write as a deployer of `shop`.
pub(super) fn ask(harness: &mut Harness, write: Write) -> Result<Written, ControlError> {
    harness.last_request += 1;
    let token = RequestToken(harness.last_request);
    let request = WriteRequest {
        id: RequestId(harness.last_request.into()),
        actor: Arc::new(Actor::new("ci", shop())),
        write,
        retry_after: None,
    };
    harness.step(Input::Request { token, request });
    harness.settle();
    harness.replies.remove(&token).expect("a reply")
}

#[test]
fn a_refused_request_changes_nothing() {
    let mut harness = Harness::new(&["a"]);
    let index = harness.store.index();
    let refusal = deploy(&mut harness, |task| task.container.privileged = true);
    assert!(
        matches!(refusal, Err(ControlError::PermissionDenied(_))),
        "{refusal:?}"
    );
    assert_eq!(harness.store.index(), index);
}

#[test]
fn refusals_name_no_service_of_another_stack() {
    let mut harness = Harness::new(&["a"]);
    let of_shop = model::Labels::from([(STACK_LABEL.into(), "shop".into())]);
    let network = NetworkSpec {
        name: "shop_net".into(),
        labels: of_shop.clone(),
        driver: Driver {
            name: OVERLAY.into(),
            ..Driver::default()
        },
        ..NetworkSpec::default()
    };
    let created = harness.execute(Write::CreateNetwork(Arc::new(network)));
    let Ok(Written::Network(network)) = created else {
        panic!("{created:?}")
    };
    let (kind, name) = (SecretOrConfigKind::Config, String::from("shop_site"));
    let spec = Arc::new(SecretOrConfigSpec {
        name: name.clone(),
        labels: of_shop.clone(),
        data: model::secret_or_config::SecretOrConfigData(b"text".to_vec().into()),
        ..SecretOrConfigSpec::default()
    });
    let create = Write::CreateSecretOrConfig { kind, spec };
    harness.execute(create).unwrap();
    let config = harness.store.secrets_and_configs(kind).next().unwrap();
    let config = config.id.clone();
    let publishing = |name| ServiceSpec {
        endpoint: Some(EndpointSpec {
            mode: None,
            ports: vec![Port {
                name: String::new(),
                protocol: Protocol::Tcp,
                target: 80,
                published: 8100,
                mode: PublishMode::Ingress,
                address: None,
            }],
        }),
        ..replicated(name, 1)
    };
    let foreign = harness.create(changed(&publishing("blog_web"), |task| {
        task.networks.push(NetworkAttachment {
            target: network.to_string(),
            ..Default::default()
        });
        let file = Some(FileTarget {
            name: "/site".into(),
            uid: "0".into(),
            gid: "0".into(),
            mode: 0o444,
        });
        let id = config.clone();
        task.container.configs.push(ConfigRef { id, name, file });
    }));
    harness.settle();
    let publish = Write::CreateService(Arc::new(ServiceSpec {
        labels: of_shop.into(),
        ..publishing("shop_web")
    }));
    let (state, limits) = (harness.store.clone(), Limits::default());
    let dry_run = crate::plan_as(
        &model::Actor::new("ann", shop()),
        |_| Ok(()),
        &|_, _, _| (),
        state,
        harness.now,
        &limits,
        publish.clone(),
    );
    let names_it = |text: &str| text.contains("blog") || text.contains(foreign.as_str());
    assert!(!names_it(&dry_run.unwrap_err().to_string()));
    for write in [
        publish,
        Write::RemoveNetwork(network),
        Write::RemoveSecretOrConfig { id: config, kind },
    ] {
        let text = ask(&mut harness, write.clone()).unwrap_err().to_string();
        assert!(text.contains("in use") && !names_it(&text), "{text}");
        assert!(names_it(&harness.execute(write).unwrap_err().to_string()));
    }
}

#[test]
fn aliases_and_host_names_do_not_resolve_on_a_shared_network() {
    let mut harness = Harness::new(&["a"]);
    let networks = [("shop_net", STACK_LABEL), ("proxy", SHARED_LABEL)].map(|(name, label)| {
        let spec = NetworkSpec {
            name: name.into(),
            labels: [(label.into(), "shop".into())].into(),
            driver: Driver {
                name: OVERLAY.into(),
                ..Driver::default()
            },
            ..NetworkSpec::default()
        };
        match harness.execute(Write::CreateNetwork(Arc::new(spec))) {
            Ok(Written::Network(id)) => id,
            other => panic!("{other:?}"),
        }
    });
    let on = |id: &model::NetworkId| NetworkAttachment {
        target: id.to_string(),
        aliases: vec!["db".into()],
        ..Default::default()
    };
    let joined = deploy(&mut harness, |task| {
        task.networks = networks.iter().map(on).collect();
        task.container.hostname = "cache".into();
    });
    joined.unwrap();
    let resolves = |network: &model::NetworkId, name: &str| {
        let mut facts = harness.agents[&NodeId::from("a")].facts.values();
        facts.any(|fact| match fact {
            Fact::Service(it) => it.network == *network && it.names.iter().any(|n| n == name),
            Fact::Member(it) => it.network == *network && it.names.iter().any(|n| n == name),
            Fact::Network(_) => false,
        })
    };
    let names = networks.map(|id| ["shop_web", "db", "cache"].map(|name| resolves(&id, name)));
    assert_eq!(names, [[true, true, true], [true, false, false]]);
}

#[test]
fn an_older_task_gets_no_credentials_for_another_registry() {
    let mut harness = Harness::new(&["a"]);
    let from = |image: &str| {
        changed(&replicated("web", 2), |task| {
            task.container.image = image.into()
        })
    };
    let id = harness.create(from("old.example/app"));
    harness.settle();
    let mut spec = from("new.example/app");
    // The second task keeps running during the delay.
    spec.update = Some(model::service::UpdateConfig {
        delay: Duration::from_secs(60),
        ..Default::default()
    });
    spec.registry_auth = Some(model::service::RegistryAuth("secret".into()));
    harness.update(&id, spec).unwrap();
    harness.settle();
    let node = NodeId::from("a");
    harness.connect(&node);
    harness.settle();
    let tasks = harness.agents[&node].tasks.values();
    let sent: BTreeSet<_> = tasks
        .map(|it| (it.spec.container.image.as_str(), it.registry_auth.is_some()))
        .collect();
    assert_eq!(
        sent,
        [("new.example/app", true), ("old.example/app", false)].into()
    );
}
