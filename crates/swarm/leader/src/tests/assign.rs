//! Secrets and configs are sent before the tasks that need them, and revoked with the last such task.

use super::*;
use model::service::RegistryAuth;

fn agent<'a>(harness: &'a Harness, id: &str) -> &'a Agent {
    &harness.agents[&NodeId::from(id)]
}

#[test]
fn a_node_has_a_secret_only_while_its_tasks_need_it() {
    let mut harness = Harness::new(&["a", "b"]);
    let (one, two) = (harness.secret("one", 10), harness.secret("two", 20));
    let plain = replicated("web", 1);
    let web = harness.create(with_secret(&plain, &one, "one"));
    harness.settle();
    let running: Vec<_> = harness.spread(&web).into_keys().collect();
    let [home] = running.as_slice() else {
        panic!("{running:?}")
    };
    let other = if home == "a" { "b" } else { "a" };
    assert_eq!(
        agent(&harness, home)
            .secrets_and_configs
            .keys()
            .collect::<Vec<_>>(),
        [&one]
    );
    assert_eq!(
        agent(&harness, home).secrets_and_configs[&one]
            .spec
            .data
            .0
            .len(),
        10
    );
    assert!(agent(&harness, other).secrets_and_configs.is_empty());

    // A second task on the same node: the secret is sent once (the agent checks that).
    harness
        .update(&web, with_secret(&replicated("web", 4), &one, "one"))
        .unwrap();
    harness.settle();
    assert_eq!(harness.running(&web).len(), 4);
    // Switch to another secret. The old one is revoked with the last task that uses it.
    harness
        .update(&web, with_secret(&replicated("web", 4), &two, "two"))
        .unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(20));
    for id in ["a", "b"] {
        assert_eq!(
            agent(&harness, id)
                .secrets_and_configs
                .keys()
                .collect::<Vec<_>>(),
            [&two],
            "{id}"
        );
    }
    harness.execute(Write::RemoveService(web)).unwrap();
    harness.settle();
    for id in ["a", "b"] {
        assert!(agent(&harness, id).secrets_and_configs.is_empty(), "{id}");
    }
}

#[test]
fn a_reconnecting_agent_receives_all_that_it_needs() {
    let mut harness = Harness::new(&["a"]);
    let secret = harness.secret("one", 10);
    harness.create(with_secret(&replicated("web", 2), &secret, "one"));
    harness.settle();
    harness
        .agents
        .get_mut("a")
        .expect("it exists")
        .secrets_and_configs
        .clear();
    harness.connect(&"a".into());
    harness.settle();
    assert_eq!(agent(&harness, "a").secrets_and_configs.len(), 1);
    assert_eq!(agent(&harness, "a").tasks.len(), 2);
}

#[test]
fn large_assignments_are_split_into_several_messages() {
    let mut harness = Harness::new(&["a"]);
    let size = 400 * 1024;
    let mut spec = replicated("web", 1);
    for number in 0..45 {
        let name = format!("s{number}");
        let secret = harness.secret(&name, size);
        spec = with_secret(&spec, &secret, &name);
    }
    harness.secrets_and_configs_may_follow = true;
    let before = agent(&harness, "a").messages;
    let web = harness.create(spec);
    harness.settle();
    assert_eq!(agent(&harness, "a").secrets_and_configs.len(), 45);
    assert!(agent(&harness, "a").messages >= before + 3);
    harness.connect(&"a".into());
    harness.settle();
    assert_eq!(agent(&harness, "a").secrets_and_configs.len(), 45);
    harness.execute(Write::RemoveService(web)).unwrap();
    harness.settle();
    assert!(agent(&harness, "a").secrets_and_configs.is_empty());
}

#[test]
fn assignments_carry_the_current_registry_credentials() {
    let mut harness = Harness::new(&["a"]);
    let auth = |text: &str| Some(RegistryAuth(text.into()));
    let with = |text: &str, replicas| ServiceSpec {
        registry_auth: auth(text),
        ..replicated("web", replicas)
    };
    let web = harness.create(with("first", 1));
    harness.settle();
    harness.update(&web, with("second", 2)).unwrap();
    harness.settle();
    let auths: Vec<_> = agent(&harness, "a")
        .tasks
        .values()
        .map(|t| (t.slot, t.registry_auth.clone()))
        .collect();
    assert!(auths.contains(&(1, auth("first"))), "{auths:?}");
    assert!(auths.contains(&(2, auth("second"))), "{auths:?}");
    // In a new session, the older task gets the current credentials too.
    harness.connect(&"a".into());
    let tasks = agent(&harness, "a").tasks.values();
    let all: BTreeSet<_> = tasks
        .map(|t| t.registry_auth.clone().map(|a| a.0))
        .collect();
    assert_eq!(all, BTreeSet::from([Some("second".to_owned())]));
}

/// Opens a session as an agent that was not restarted, and counts the changes that it is sent.
fn resume(harness: &mut Harness) -> usize {
    let agent = harness.agents.get_mut("a").expect("it exists");
    let tasks = agent.tasks.iter().map(|(id, t)| (id.clone(), t.desired));
    let held = HeldAssignments {
        tasks: tasks.collect(),
        secrets_and_configs: agent.secrets_and_configs.keys().cloned().collect(),
    };
    (agent.silent, agent.changes) = (false, 0);
    harness.connect_holding(&"a".into(), Some(held));
    harness.agents["a"].changes
}

#[test]
fn a_new_session_carries_only_what_has_changed() {
    let mut harness = Harness::new(&["a"]);
    let (one, two) = (harness.secret("one", 10), harness.secret("two", 10));
    let spec = |replicas| with_secret(&replicated("web", replicas), &one, "one");
    let web = harness.create(spec(50));
    harness.settle();
    assert_eq!(resume(&mut harness), 0);

    harness.agents.get_mut("a").expect("it exists").silent = true;
    harness.update(&web, spec(49)).unwrap();
    harness.create(with_secret(&replicated("db", 1), &two, "two"));
    harness.settle();
    // One task stops; one is new, with its secret. The agent checks the digest.
    assert_eq!(resume(&mut harness), 3);
    harness.settle();
    assert_eq!(harness.running(&web).len(), 49);
}

#[test]
fn the_swarms_log_driver_goes_to_new_tasks_that_name_none() {
    let driver = |name: &str| model::Driver {
        name: name.into(),
        ..Default::default()
    };
    let set_default = |harness: &mut Harness, name: &str| {
        let cluster = harness.store.cluster().unwrap();
        let write = Write::UpdateCluster {
            version: cluster.meta.version,
            spec: model::ClusterSpec {
                log_driver: Some(driver(name)),
                ..cluster.spec.clone()
            },
            rotate_worker_token: false,
            rotate_manager_token: false,
        };
        harness.execute(write)
    };
    let mut harness = Harness::new(&["a"]);
    harness.create(replicated("earlier", 1));
    harness.settle();
    set_default(&mut harness, "local").unwrap();
    harness.create(replicated("later", 1));
    harness.create(changed(&replicated("own", 1), |task| {
        task.log_driver = Some(driver("none"));
    }));
    harness.settle();
    let tasks = agent(&harness, "a").tasks.values();
    let mut given: Vec<_> = tasks
        .map(|task| (&*task.service_name, task.default_log_driver.clone()))
        .collect();
    given.sort_by_key(|(name, _)| *name);
    let local = Some(Box::new(driver("local")));
    assert_eq!(given, [("earlier", None), ("later", local), ("own", None)]);
}

#[test]
fn an_agent_gets_each_change_once_and_no_task_before_it_is_assigned() {
    let mut h = Harness::new(&["a"]);
    let key = h.secret("key", 1);
    let has = |h: &Harness| {
        (
            h.agents["a"].tasks.len(),
            h.agents["a"].secrets_and_configs.len(),
        )
    };
    let id = h.create(with_secret(&spec("agent", Mode::Global), &key, "key"));
    h.commit();
    assert_eq!(has(&h), (0, 0));
    while h.commit() {}
    // The task may still pull its image, so a new session gets it again, with the current credentials.
    let tasks = h.agents["a"]
        .tasks
        .iter()
        .map(|(id, it)| (id.clone(), it.desired))
        .collect();
    h.connect_holding(
        &"a".into(),
        Some(HeldAssignments {
            tasks,
            secrets_and_configs: [key].into(),
        }),
    );
    h.settle();
    assert_eq!(h.agents["a"].changes, 3);
    h.step(Input::NeedComplete {
        node: "a".into(),
        session: h.session("a"),
    });
    assert_eq!(has(&h), (1, 1));
    h.execute(Write::RemoveService(id)).unwrap();
    h.settle();
    assert_eq!(has(&h), (0, 0));
}
