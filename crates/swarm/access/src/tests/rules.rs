//! What is allowed, and what the leader adds to it.

use super::*;
use model::dependency::{Condition, Dependency};

#[test]
fn an_ordinary_service_is_allowed_and_can_be_entered() {
    let spec = written(World::new().create(web(|s| {
        for name in ["", "shop_data", "{{.Service.Name}}-{{ .Task.Slot }}"] {
            volume(s, name);
        }
        volume_with(s, Some(driver("local", &[])), of_stack("shop"));
        mount(s, MountKind::Tmpfs(None), "");
        secret(s, "id-shop_own");
        secret(s, "id-proxy");
        join(s, "shop_own", &["web"]);
        join(s, "proxy", &["web"]);
        publish(s, 8099, PublishMode::Ingress);
        container(s).labels = of_stack("shop");
        container(s).privileges.get_or_insert_default().selinux = Some(Default::default());
        container(s).cap_add.push("CAP_NET_BIND_SERVICE".into());
        container(s).sysctls = labels(&[("net.core.somaxconn", "4096")]);
        task(s).log_driver = Some(driver("local", &[("max-size", "1m")]));
    })));
    assert_eq!(spec.task.volumes_of.as_deref(), Some("shop"));
    assert_eq!(
        Vec::from_iter(spec.task.joined_networks()),
        ["id-shop_own", "id-proxy"]
    );
    World::with([spec]).exec("shop_web").unwrap();
}

#[test]
fn only_a_changed_template_with_named_volumes_is_marked() {
    assert_eq!(
        written(World::new().create(web(|s| volume(s, ""))))
            .task
            .volumes_of,
        None
    );
    let with_data = |force_update, replicas| {
        web(|s| {
            volume(s, "shop_data");
            task(s).force_update = force_update;
            s.mode = model::Mode::Replicated {
                replicas: Some(replicas),
            };
        })
    };
    let mut world = World::with([with_data(0, 1)]);
    assert_eq!(written(world.update(with_data(0, 2))).task.volumes_of, None);
    let marked = written(world.update(with_data(1, 1)));
    assert_eq!(marked.task.volumes_of.as_deref(), Some("shop"));
    world.put(marked.clone());
    // Clients do not know the mark, and cannot remove it.
    assert_eq!(written(world.update(with_data(1, 2))).task, marked.task);
}

#[test]
fn a_deployer_may_remove_a_service_that_it_may_not_change() {
    let world = World::with([web(|s| container(s).privileged = true)]);
    world
        .write(Write::RemoveService("id-shop_web".into()))
        .unwrap();
}

#[test]
fn admins_write_everything_and_readers_nothing() {
    let world = World::new();
    let write = Write::CreateService(web(|s| mount(s, MountKind::Bind(None), "/")));
    assert_eq!(admit(&world.0, &Actor::root(), write.clone()), Ok(write));
    for role in [UserRole::Monitor, UserRole::Viewer] {
        let mut actor = deployer();
        actor.grant.role = role;
        refused(
            admit(&world.0, &actor, Write::CreateService(web(|_| {}))),
            "changes nothing",
        );
    }
}

#[test]
fn a_deployer_takes_pins_only_from_its_own_stacks() {
    let pin = |spec: &mut ServiceSpec| task(spec).image_pin = Some(Default::default());
    for (stack, is_taken) in [("shop", true), ("bank", false)] {
        let world = World::with([service(stack, "other", pin)]);
        assert_eq!(
            written(world.create(web(pin))).task.image_pin.is_some(),
            is_taken
        );
    }
    let privileged = service("shop", "other", |spec| {
        pin(spec);
        container(spec).privileged = true;
    });
    let world = World::with([privileged]);
    refused(world.create(web(pin)), "belongs to an admin");
    world.create(web(|_| {})).unwrap();
    let before_move = service("shop", "other", |spec| {
        pin(spec);
        spec.labels = of_stack("bank").into();
    });
    let moved = World::with([before_move, service("shop", "other", |_| {})]);
    refused(moved.create(web(pin)), "belongs to an admin");
}

#[test]
fn a_deployer_keeps_a_pin_but_cannot_choose_one() {
    let pinned = |id: &str| {
        web(|s| {
            task(s).image_pin = Some(model::image::ImagePin {
                id: id.into(),
                ..Default::default()
            });
        })
    };
    let created = written(World::new().create(pinned("other")));
    assert_eq!(created.task.pinned_id(), None);
    let world = World::with([pinned("own")]);
    let kept = written(world.update(pinned("own")));
    assert_eq!(kept.task.pinned_id(), Some("own"));
    let chosen = written(world.update(pinned("other")));
    assert_eq!(chosen.task.pinned_id(), None);
}

#[test]
fn a_deployer_sees_what_is_its_own_or_shared_and_removes_its_own() {
    let (world, grant) = (World::new(), deployer().grant);
    let seen = world
        .0
        .networks()
        .filter(|it| crate::sees(&grant, &it.spec.labels));
    assert_eq!(
        Vec::from_iter(seen.map(|it| &it.spec.name)),
        ["proxy", "shop_own"]
    );
    let (id, kind) = ("id-shop_own".into(), SecretOrConfigKind::Secret);
    for write in [
        Write::RemoveNetwork("id-shop_own".into()),
        Write::RemoveSecretOrConfig { id, kind },
        Write::Record {
            action: "container.exec".into(),
            object: "shop_web".into(),
        },
    ] {
        assert_eq!(world.write(write.clone()), Ok(write));
    }
    refused(
        world.write(Write::RemoveNetwork("id-plain".into())),
        "your stacks (shop)",
    );
}

#[test]
fn a_secret_with_a_driver_and_a_move_between_own_stacks_are_refused() {
    let world = World::with([web(|_| {})]);
    let mut spec = secret_spec("shop_key", of_stack("shop"));
    Arc::make_mut(&mut spec).driver = Some(driver("vault", &[]));
    refused(
        world.write(Write::CreateSecretOrConfig {
            kind: SecretOrConfigKind::Secret,
            spec,
        }),
        "--driver",
    );

    let mut actor = deployer();
    actor.grant.stacks.insert("blog".into());
    let spec = web(|s| s.labels = of_stack("blog").into());
    let moved = Write::UpdateService {
        id: "id-shop_web".into(),
        version: 0,
        spec,
    };
    refused(
        admit(&world.0, &actor, moved),
        "moving a service to another stack",
    );
}

#[test]
fn only_a_volume_that_another_stack_may_create_is_taken() {
    let mut actor = deployer();
    actor.grant.stacks = ["shop_eu".to_owned()].into();
    for (theirs, ours, is_taken) in [
        ("shop_eu_data", "shop_eu_data", true),
        ("shop_eu_data1", "shop_eu_data{{.Task.Slot}}", true),
        ("shop_eu_data1", "shop_eu_data", false),
    ] {
        let world = World::with([web(|s| volume(s, theirs))]);
        let create = Write::CreateService(service("shop_eu", "db", |s| volume(s, ours)));
        assert_eq!(admit(&world.0, &actor, create).is_err(), is_taken, "{ours}");
    }
}

#[test]
fn a_volume_is_not_taken_by_an_own_service_a_stack_that_cannot_create_it_or_a_bind() {
    let source = "{{.Service.Name}}_data";
    let bind = |s: &mut ServiceSpec| mount(s, MountKind::Bind(None), source);
    let mut actor = deployer();
    actor.grant.stacks = ["shop_eu".to_owned()].into();
    for other in [
        service("shop_eu", "api", |s| volume(s, "shop_eu_data")),
        service("bank", "api", |s| volume(s, "shop_eu_data")),
        service("shop", "eu", bind),
    ] {
        let create = Write::CreateService(service("shop_eu", "db", |s| volume(s, "shop_eu_data")));
        admit(&World::with([other]).0, &actor, create).unwrap();
    }
}

#[test]
fn a_name_may_equal_that_of_an_own_service_or_of_one_without_a_stack() {
    let world = World::with([
        service("shop", "db", |_| {}),
        service("plain", "db", |s| s.labels.edit(model::Labels::clear)),
        service("pr1x", "web", |_| {}),
        service("pr12", "12", |_| {}),
    ]);
    let create = |name: &str| world.create(web(|s| container(s).hostname = name.into()));
    for name in [
        "shop_db",
        "plain_db",
        "pr{{.Task.Slot}}_web",
        "pr{{.Task.Slot}}_db",
    ] {
        create(name).unwrap();
    }
    refused(
        create("pr{{.Task.Slot}}_{{.Task.Slot}}"),
        "service of another stack",
    );
}

#[test]
fn the_inputs_of_an_admins_host_name_change_only_if_its_results_can_be_listed() {
    // The template, and whether a deployer may then change a label, and join a network.
    for (template, may_relabel, may_join) in [
        ("{{.Service.Labels.name}}-{{.Task.Slot}}", true, true),
        ("{{printf \"%s\" .Service.Labels.name}}", true, true),
        ("{{printf \"%s\" .Task.Slot}}", true, false),
        (
            "{{printf \"%s%s\" .Service.Labels.name .Task.Slot}}",
            false,
            false,
        ),
        ("{{index . \"Task\" \"Slot\"}}", false, false),
    ] {
        let named = |name: &str, network: Option<&str>| {
            web(|s| {
                container(s).hostname = template.into();
                s.labels.insert("name".into(), name.into());
                network.into_iter().for_each(|it| join(s, it, &[]));
            })
        };
        let world = World::with([named("web", None)]);
        let specs = [
            named("web", None),
            named("www", None),
            named("web", Some("proxy")),
        ];
        assert_eq!(
            specs.map(|it| world.update(it).is_ok()),
            [true, may_relabel, may_join],
            "{template}"
        );
    }
}

#[test]
fn a_pattern_covers_no_stack_that_could_form_the_names_of_another() {
    let mut actor = deployer();
    actor.grant.stacks = ["pr-*".to_owned()].into();
    let may = |stack: &&str| {
        let write = Write::CreateService(service(stack, "web", |_| {}));
        crate::admit(&World::new().0, &actor, write).is_ok()
    };
    let stacks = [
        "pr-7",
        "pr-new-cart",
        "pr-",
        "pr-*",
        "pr-7_db",
        "pr-A",
        "PR-7",
        "prod",
        "a-pr-7",
    ];
    assert_eq!(
        Vec::from_iter(stacks.into_iter().filter(may)),
        ["pr-7", "pr-new-cart"]
    );
    let sees = |list: &str| {
        crate::sees(
            &actor.grant,
            &[(model::stack::SHARED_LABEL.into(), list.into())].into(),
        )
    };
    assert_eq!(
        ["*", "p*", "pr-*", "pr-7", "pr-a*", "prod", "qa-*"].map(sees),
        [true, true, true, true, true, false, false]
    );
}

#[test]
fn a_dependency_that_does_not_exist_yet_needs_the_name_of_an_own_stack() {
    let mut actor = deployer();
    actor.grant.stacks.insert("pr-*".into());
    let may = |name: &str| {
        let (service, condition) = (name.into(), Condition::Started);
        let spec = web(|s| s.depends_on.push(Dependency { service, condition }));
        admit(&World::new().0, &actor, Write::CreateService(spec)).is_ok()
    };
    assert_eq!(
        ["shop_db", "SHOP_db", "pr-7_db", "blog_db"].map(may),
        [true, true, true, false]
    );
}

#[test]
fn a_running_service_may_depend_only_on_services_of_own_stacks() {
    for (owner, is_allowed) in [("shop", true), ("bank", false)] {
        let db = web(|s| (s.name, s.labels) = ("shop_db".into(), of_stack(owner).into()));
        let (service, condition) = ("shop_db".into(), Condition::Started);
        let app = web(|s| s.depends_on.push(Dependency { service, condition }));
        let world = World::with([db, app]);
        let found = Found {
            services: world.0.services().cloned().collect(),
            networks: world.0.networks().cloned().collect(),
            ..Found::default()
        };
        let [change, _] = crate::refusals(&deployer().grant, world.web(), &found);
        let names_it = change.as_ref().map(|it| it.contains("a dependency on"));
        assert_eq!(names_it, (!is_allowed).then_some(true), "{change:?}");
    }
}

#[test]
fn a_rollback_of_the_code_marks_a_deployers_new_template_with_volumes() {
    let code_of = |actor: Actor, source: &str, to| {
        let world = World::with(["app:1", "app:2", "app:3"].map(|image| {
            web(|s| {
                container(s).image = image.into();
                volume(s, source);
            })
        }));
        let spec = crate::code_of(&actor.grant, world.web(), Some(to)).unwrap();
        assert_eq!(spec.task.container.image, format!("app:{to}"));
        spec.task.volumes_of.clone()
    };
    assert_eq!(code_of(deployer(), "shop_data", 2).as_deref(), Some("shop"));
    assert_eq!(code_of(deployer(), "shop_data", 3), None);
    assert_eq!(code_of(deployer(), "", 2), None);
    assert_eq!(code_of(admin(), "shop_data", 2), None);
}

#[test]
fn a_deployer_keeps_the_labels_that_an_admin_gave_its_secret() {
    let mut world = World::new();
    let shared = labels(&[(STACK_LABEL, "shop"), (SHARED_LABEL, "bank")]);
    let id = model::SecretOrConfigId::from("id-shop_own");
    let version = world.0.secret_or_config(&id).unwrap().meta.version;
    world.apply(Change::UpdateSecretOrConfig {
        id: id.clone(),
        if_version: version,
        labels: shared.clone(),
    });
    let (kind, spec) = (SecretOrConfigKind::Secret, secret_spec("", shared));
    world
        .write(Write::UpdateSecretOrConfig {
            id,
            kind,
            version,
            spec,
        })
        .unwrap();
}
