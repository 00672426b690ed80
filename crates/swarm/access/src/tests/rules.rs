//! What is allowed, and what the leader adds to it.

use super::*;

fn written(write: Result<Write, ControlError>) -> Arc<ServiceSpec> {
    match write {
        Ok(Write::CreateService(spec) | Write::UpdateService { spec, .. }) => spec,
        other => panic!("{other:?}"),
    }
}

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
