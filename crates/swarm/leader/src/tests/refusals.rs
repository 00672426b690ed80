//! The text of each refusal, and that a refused request proposes and changes nothing.

use super::*;
use model::cluster::MAX_LABELLED_TOKENS;
use model::node::ManagerStatus;
use model::secret_or_config::{ConfigRef, SecretEnv};
use model::service::UpdateConfig;

/// The fixture: a service `web` at its second revision, a global service, secrets, a config and managers.
struct Case {
    harness: Harness,
    web: ServiceId,
    agent: ServiceId,
    used: SecretOrConfigId,
    config: SecretOrConfigId,
}

fn manager(id: &str, raft_id: u64) -> Node {
    let mut node = node(id);
    node.spec.role = Role::Manager;
    node.role = Role::Manager;
    node.manager = Some(ManagerStatus {
        raft_id,
        addr: format!("{id}:2377"),
    });
    node
}

fn case(nodes: Vec<Node>) -> Case {
    let mut harness = Harness::with(nodes);
    let used = harness.secret("used", 4);
    let write = Write::CreateSecretOrConfig {
        kind: SecretOrConfigKind::Config,
        spec: secret_or_config_spec("conf", 4),
    };
    let Ok(Written::SecretOrConfig(config)) = harness.execute(write) else {
        panic!("no config")
    };
    let plain = with_secret(&replicated("web", 2), &used, "used");
    let web = harness.create(plain.clone());
    harness.settle();
    harness
        .update(&web, changed(&plain, |t| t.force_update = 1))
        .unwrap();
    harness.settle();
    let agent = harness.create(spec("agent", Mode::Global));
    harness.settle();
    Case {
        harness,
        web,
        agent,
        used,
        config,
    }
}

impl Case {
    fn new() -> Case {
        case(vec![manager("m", 1), node("a"), node("b")])
    }

    /// Asserts that the request is refused immediately with this error, and that nothing is proposed or changed.
    fn refused(&mut self, write: Write, expected: &ControlError) {
        let before = self.harness.store.clone();
        let token = self.harness.send(write.clone());
        let answer = self.harness.replies.remove(&token);
        assert_eq!(answer, Some(Err(expected.clone())), "{write:?}");
        assert!(self.harness.queue.is_empty(), "{write:?}");
        assert_eq!(
            self.harness.store.snapshot(),
            before.snapshot(),
            "{write:?}"
        );
    }

    fn update(&self, spec: ServiceSpec) -> Write {
        Write::UpdateService {
            id: self.web.clone(),
            version: self.harness.service(&self.web).meta.version,
            spec: Arc::new(spec),
        }
    }

    fn node_update(&self, id: &str, change: impl FnOnce(&mut NodeSpec)) -> Write {
        let node = self.harness.store.node(&id.into()).expect("it exists");
        let mut spec = node.spec.clone();
        change(&mut spec);
        Write::UpdateNode {
            id: id.into(),
            version: node.meta.version,
            spec,
        }
    }
}

fn invalid(text: &str) -> ControlError {
    ControlError::InvalidArgument(text.into())
}
fn missing(text: &str) -> ControlError {
    ControlError::NotFound(text.into())
}
fn exists(text: &str) -> ControlError {
    ControlError::AlreadyExists(text.into())
}
fn precondition(text: &str) -> ControlError {
    ControlError::FailedPrecondition(text.into())
}
fn unimplemented(text: &str) -> ControlError {
    ControlError::Unimplemented(text.into())
}

#[test]
fn services() {
    let mut case = Case::new();
    let create = |spec: ServiceSpec| Write::CreateService(Arc::new(spec));
    let taken = "name conflicts with an existing object: service WEB already exists";
    case.refused(create(replicated("WEB", 1)), &exists(taken));
    case.refused(
        create(replicated("", 1)),
        &invalid("meta: name must be provided"),
    );
    let job = ServiceSpec {
        update: Some(UpdateConfig::default()),
        ..spec("job", Mode::GlobalJob)
    };
    case.refused(create(job), &invalid("Jobs may not have an update config"));

    let web = replicated("web", 2);
    let renamed = case.update(replicated("new", 2));
    case.refused(
        renamed,
        &unimplemented("renaming services is not supported"),
    );
    let global = case.update(spec("web", Mode::Global));
    case.refused(global, &unimplemented("service mode change is not allowed"));
    let stale = Write::UpdateService {
        id: case.web.clone(),
        version: 1,
        spec: Arc::new(web.clone()),
    };
    case.refused(stale, &ControlError::OutOfSequence);
    let nowhere = Write::UpdateService {
        id: "none".into(),
        version: 1,
        spec: Arc::new(web),
    };
    case.refused(nowhere, &missing("service none not found"));
    case.refused(
        Write::RemoveService("none".into()),
        &missing("service none not found"),
    );
}

#[test]
fn references_to_secrets_and_configs() {
    let mut case = Case::new();
    let web = replicated("other", 2);
    let none = SecretOrConfigId::from("none");
    let create = |spec: ServiceSpec| Write::CreateService(Arc::new(spec));
    let unknown = with_secret(&web, &none, "key");
    case.refused(create(unknown.clone()), &invalid("secret not found: key"));
    let two = with_secret(&unknown, &"nil".into(), "salt");
    case.refused(create(two), &invalid("secrets not found: key, salt"));
    let (used, config) = (case.used.clone(), case.config.clone());
    let other_name = with_secret(&web, &used, "unused");
    case.refused(create(other_name), &invalid("secret not found: unused"));
    let other_kind = with_secret(&web, &config, "conf");
    case.refused(create(other_kind), &invalid("secret not found: conf"));
    let variable = changed(&web, |task| {
        task.container.secret_env.push(SecretEnv {
            id: none.clone(),
            name: "key".into(),
            variable: "KEY".into(),
        });
    });
    case.refused(create(variable), &invalid("secret not found: key"));
    let no_config = changed(&replicated("web", 2), |task| {
        let file = with_secret(&web, &none, "conf").task.container.secrets[0]
            .file
            .clone();
        task.container.configs.push(ConfigRef {
            id: none.clone(),
            name: "conf".into(),
            file: Some(file),
        });
    });
    let update = case.update(no_config);
    case.refused(update, &invalid("config not found: conf"));
}

#[test]
fn rollbacks() {
    let mut case = Case::new();
    let rollback = |case: &Case, id: &ServiceId, to| Write::RollbackService {
        id: id.clone(),
        version: case.harness.service(id).meta.version,
        to,
    };
    let agent = case.agent.clone();
    let text = format!("service {agent} does not have a previous spec");
    case.refused(rollback(&case, &agent, None), &precondition(&text));
    let web = case.web.clone();
    let unknown = rollback(&case, &web, Some(9));
    case.refused(
        unknown,
        &invalid("service web has no revision 9: it keeps 1, 2"),
    );
    let current = rollback(&case, &web, Some(2));
    case.refused(
        current,
        &precondition("service web is at revision 2 already: it keeps 1, 2"),
    );
    let stale = Write::RollbackService {
        id: web.clone(),
        version: 1,
        to: None,
    };
    case.refused(stale, &ControlError::OutOfSequence);
    // An object that the old revision used has been removed.
    let without = case.update(changed(&replicated("web", 2), |t| t.force_update = 7));
    case.harness.execute(without).unwrap();
    case.harness.settle();
    let (id, kind) = (case.used.clone(), SecretOrConfigKind::Secret);
    case.harness
        .execute(Write::RemoveSecretOrConfig { id, kind })
        .unwrap();
    let back = rollback(&case, &web, Some(1));
    case.refused(back, &invalid("secret not found: used"));
}

#[test]
fn tasks() {
    let mut case = Case::new();
    case.refused(
        Write::RestartTasks(vec![]),
        &invalid("no task to restart: name at least one"),
    );
    case.refused(
        Write::RestartTasks(vec!["none".into()]),
        &missing("task none not found"),
    );
    let stopped = case.harness.store.tasks_of_service(&case.web);
    let stopped = stopped.filter(|t| !t.is_wanted()).map(|t| t.id.clone());
    let stopped = stopped.min().expect("the update replaced some");
    let text = format!(
        "task {stopped} cannot be restarted: it is shutdown and its desired state is shutdown; only a task that is meant to run can be restarted"
    );
    case.refused(Write::RestartTasks(vec![stopped]), &precondition(&text));
    case.refused(
        Write::Rebalance(vec!["none".into()]),
        &missing("service none not found"),
    );
    let agent = case.agent.clone();
    case.refused(
        Write::Rebalance(vec![agent]),
        &precondition("service agent is global: only tasks of replicated services can be moved"),
    );
}

#[test]
fn secrets_and_configs() {
    let mut case = Case::new();
    let secret = SecretOrConfigKind::Secret;
    let config = SecretOrConfigKind::Config;
    let create = |kind, name: &str, bytes| Write::CreateSecretOrConfig {
        kind,
        spec: secret_or_config_spec(name, bytes),
    };
    case.refused(
        create(secret, "Used", 4),
        &exists("secret Used already exists"),
    );
    case.refused(
        create(config, "conf", 4),
        &exists("config conf already exists"),
    );
    case.refused(
        create(secret, "new", 0),
        &invalid("secret data must be larger than 0 and less than 512000 bytes"),
    );
    let used = case.used.clone();
    let remove = |id: &SecretOrConfigId, kind| Write::RemoveSecretOrConfig {
        id: id.clone(),
        kind,
    };
    case.refused(
        remove(&used, secret),
        &invalid("secret 'used' is in use by the following service: web"),
    );
    let again = with_secret(&replicated("again", 0), &used, "used");
    case.harness.create(again);
    let users = match case.harness.execute(remove(&used, secret)) {
        Err(ControlError::InvalidArgument(text)) => text,
        other => panic!("{other:?}"),
    };
    let prefix = "secret 'used' is in use by the following services: ";
    assert!(users.starts_with(prefix) && users.contains("web") && users.contains("again"));
    let text = format!("config {used} not found");
    case.refused(remove(&used, config), &missing(&text));
    case.refused(
        remove(&"none".into(), secret),
        &missing("secret none not found"),
    );
    let version = case
        .harness
        .store
        .secret_or_config(&used)
        .unwrap()
        .meta
        .version;
    let update = |version, spec: Arc<SecretOrConfigSpec>| Write::UpdateSecretOrConfig {
        id: used.clone(),
        kind: secret,
        version,
        spec,
    };
    let labels_only = ControlError::invalid(
        model::reason::Code::Immutable,
        "only updates to Labels are allowed",
    );
    case.refused(
        update(version, secret_or_config_spec("other", 4)),
        &labels_only,
    );
    case.refused(
        update(version, secret_or_config_spec("used", 5)),
        &labels_only,
    );
    case.refused(
        update(version + 1, secret_or_config_spec("used", 4)),
        &ControlError::OutOfSequence,
    );
}

#[test]
fn nodes_and_demotions() {
    let mut case = Case::new();
    let demote = |case: &Case, id: &str| case.node_update(id, |spec| spec.role = Role::Worker);
    let last = precondition("attempting to demote the last manager of the swarm");
    let only = demote(&case, "m");
    case.refused(only, &last);
    // A node is being promoted, but is not a manager yet.
    let promote = case.node_update("a", |spec| spec.role = Role::Manager);
    case.harness.execute(promote).unwrap();
    let only = demote(&case, "m");
    case.refused(only, &last);
    let remove = |id: &str, force| Write::RemoveNode {
        id: id.into(),
        force,
    };
    case.refused(
        remove("m", true),
        &precondition(
            "node host-m is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal",
        ),
    );
    case.refused(
        remove("b", false),
        &precondition("node host-b is not down and can't be removed"),
    );
    case.refused(remove("none", true), &missing("node none not found"));
    let mut stale = case.node_update("b", |_| {});
    if let Write::UpdateNode { version, .. } = &mut stale {
        *version += 1;
    }
    case.refused(stale, &ControlError::OutOfSequence);
}

#[test]
fn a_demotion_that_would_lose_the_quorum_is_refused() {
    let mut case = case(vec![manager("m", 1), manager("n", 2), manager("o", 3)]);
    case.harness.agents.get_mut("o").expect("it exists").silent = true;
    case.harness.advance(Duration::from_secs(5));
    assert_eq!(case.harness.state("o"), NodeState::Down);
    let one = case.node_update("n", |spec| spec.role = Role::Worker);
    case.refused(
        one,
        &precondition("can't remove member from the raft: this would result in a loss of quorum"),
    );
    // The manager that is down may be demoted.
    let down = case.node_update("o", |spec| spec.role = Role::Worker);
    case.harness.execute(down).unwrap();
}

#[test]
fn the_cluster_and_its_tokens() {
    let mut case = Case::new();
    let version = case.harness.store.cluster().unwrap().meta.version;
    let update = |version, spec: ClusterSpec| Write::UpdateCluster {
        version,
        spec,
        rotate_worker_token: false,
        rotate_manager_token: false,
    };
    case.refused(
        update(version + 1, ClusterSpec::default()),
        &ControlError::OutOfSequence,
    );
    let named = ClusterSpec {
        name: "mine".into(),
        ..ClusterSpec::default()
    };
    case.refused(
        update(version, named),
        &invalid(r#"swarm spec must be named "default""#),
    );
    let token = |name: String| Write::CreateToken {
        name,
        role: Role::Worker,
        labels: BTreeMap::new(),
    };
    for number in 0..MAX_LABELLED_TOKENS {
        case.harness.execute(token(format!("t{number}"))).unwrap();
    }
    case.refused(token("t0".into()), &exists("join token t0 already exists"));
    case.refused(
        token("more".into()),
        &precondition(
            "there are 100 join tokens with labels already: remove those that are not used any more",
        ),
    );
    let name = "none".to_owned();
    case.refused(
        Write::RemoveToken { name },
        &missing("join token none not found"),
    );
}

#[test]
fn a_follower_refuses_requests() {
    let mut case = Case::new();
    case.harness.step(Input::LostLeadership);
    case.harness.queue.clear();
    let refusal = ControlError::no_leader();
    let remove = Write::RemoveService(case.web.clone());
    case.refused(remove, &refusal);
}
