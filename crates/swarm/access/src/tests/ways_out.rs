//! One test for each way to the host or to another stack's data, as `docs/reference/roles.md` lists them.

use super::*;
use model::container::{
    AppArmorMode, Device, Privileges, SeccompOption, SelinuxContext, TmpfsOptions, Ulimit,
};
use model::dependency::{Condition, Dependency};
use model::network::SubnetSpec;
use model::secret_or_config::{ConfigRef, SecretEnv};
use model::service::RegistryAuth;

/// Each setting is refused in a new service and in an update. If an admin has set it, the deployer can neither change
/// that service nor roll back to it.
macro_rules! settings {
    ($($name:ident: $reason:literal, |$spec:ident| $edit:expr;)*) => {$(
        #[test]
        fn $name() {
            let (plain, bad) = (web(|_| {}), web(|$spec| $edit));
            refused(World::new().create(bad.clone()), $reason);
            refused(World::with([plain.clone()]).update(bad.clone()), $reason);
            refused(World::with([bad.clone()]).update(plain.clone()), $reason);
            refused(World::with([bad, plain]).roll_back(None), $reason);
        }
    )*};
}

fn options(spec: &mut ServiceSpec, options: &[(&str, &str)]) {
    volume_with(spec, Some(driver("local", options)), Labels::new());
}

fn privileges(spec: &mut ServiceSpec) -> &mut Privileges {
    container(spec).privileges.get_or_insert_default()
}

settings! {
    read_only_bind: "bind mount of /run", |s| mount(s, MountKind::Bind(None), "/run");
    volume_option_bind: "volume-opt", |s| options(s, &[("o", "bind"), ("device", "/")]);
    volume_option_device: "volume-opt", |s| options(s, &[("type", "ext4"), ("device", "/dev/sda")]);
    volume_option_overlay: "volume-opt", |s| options(s, &[("type", "overlay"), ("o", "lowerdir=/etc")]);
    volume_option_nfs: "volume-opt", |s| options(s, &[("type", "nfs"), ("device", ":/export")]);
    volume_driver: "volume driver", |s| volume_with(s, Some(driver("other", &[])), Labels::new());
    foreign_volume: "start it with shop_", |s| volume(s, "bank_data");
    volume_template_with_a_label: "template", |s| volume(s, "shop_{{.Service.Labels.x}}");
    volume_template_without_the_prefix: "start it with shop_", |s| volume(s, "{{.Node.Hostname}}");
    volume_label_of_another_stack: "the label", |s| volume_with(s, None, of_stack("bank"));
    volume_that_poses_as_an_old_copy: "the label", |s| volume_with(s, None, labels(&[("starling.retired", "bank_db")]));
    volume_that_shares_itself: "the label", |s| volume_with(s, None, labels(&[(SHARED_LABEL, "*")]));
    tmpfs_with_devices: "tmpfs option dev", |s| {
        let options = TmpfsOptions { options: vec![vec!["dev".into()]], ..TmpfsOptions::default() };
        mount(s, MountKind::Tmpfs(Some(options)), "");
    };
    privileged_mode: "--privileged", |s| container(s).privileged = true;
    devices: "--device", |s| container(s).devices.push(Device {
        host_path: "/dev/sda".into(),
        container_path: String::new(),
        permissions: "r".into(),
    });
    cdi_devices: "CDI device", |s| task(s).resources.get_or_insert_default().generic.push(model::task::GenericResource {
        kind: "acme.test/gpu".into(),
        value: model::task::GenericValue::Discrete(1),
    });
    monitor_socket: "starling.monitor-socket", |s| container(s).monitor_socket = Some("/run/api".into());
    added_capability: "--cap-add SYS_ADMIN", |s| container(s).cap_add.push("cap_sys_admin".into());
    all_capabilities: "--cap-add ALL", |s| container(s).cap_add.push("ALL".into());
    seccomp_unconfined: "seccomp", |s| privileges(s).seccomp = Some(SeccompOption::Unconfined);
    seccomp_custom: "seccomp", |s| privileges(s).seccomp = Some(SeccompOption::Custom(b"{}".into()));
    apparmor_disabled: "AppArmor", |s| privileges(s).apparmor = Some(AppArmorMode::Disabled);
    selinux_disabled: "SELinux", |s| privileges(s).selinux = Some(SelinuxContext { disable: true, ..SelinuxContext::default() });
    sysctls: "--sysctl net.ipv4.ip_forward", |s| container(s).sysctls = labels(&[("net.ipv4.ip_forward", "1")]);
    real_time_priority: "--ulimit rtprio", |s| container(s).ulimits.push(Ulimit { name: "rtprio".into(), soft: 99, hard: 99 });
    negative_oom_score: "--oom-score-adj", |s| container(s).oom_score_adj = -1;
    runtime: "runtime plugin", |s| task(s).runtime = "plugin".into();
    host_network_by_name: "network host", |s| join(s, "host", &[]);
    host_network_by_id: "network host", |s| join(s, model::task::HOST_NETWORK_ID, &[]);
    log_driver_with_a_receiver: "--log-driver syslog", |s| task(s).log_driver = Some(driver("syslog", &[]));
    log_driver_for_the_hosts_fluentd: "--log-driver fluentd", |s| task(s).log_driver = Some(driver("fluentd", &[]));
    log_driver_gelf: "--log-driver gelf", |s| task(s).log_driver = Some(driver("gelf", &[]));
    fluentd_address_for_the_default_driver: "--log-opt fluentd-address",
        |s| task(s).log_driver = Some(driver("", &[("fluentd-address", "unix:///run/x")]));
    gelf_address_for_the_default_driver: "--log-opt gelf-address",
        |s| task(s).log_driver = Some(driver("", &[("gelf-address", "udp://logs:1")]));
    log_address_for_the_default_driver: "--log-opt syslog-address",
        |s| task(s).log_driver = Some(driver("", &[("syslog-address", "unix:///run/x")]));
    published_port_22: "port 22", |s| publish(s, 22, PublishMode::Host);
    published_port_2377: "your ports (8000-8099)", |s| publish(s, 2377, PublishMode::Ingress);
    automatic_port: "automatically chosen", |s| publish(s, 0, PublishMode::Ingress);
    foreign_secret_by_id: "secret shop_key", |s| secret(s, "id-bank_own");
    secret_without_a_stack: "secret shop_key", |s| secret(s, "id-plain");
    secret_shared_with_others: "secret shop_key", |s| secret(s, "id-vault");
    foreign_secret_as_a_variable: "secret bank_own", |s| container(s).secret_env.push(SecretEnv {
        id: "id-bank_own".into(),
        name: "bank_own".into(),
        variable: "KEY".into(),
    });
    foreign_config_by_id: "config bank_own", |s| container(s).configs.push(ConfigRef {
        id: "config-bank_own".into(),
        name: "bank_own".into(),
        file: None,
    });
    foreign_network_by_id: "network id-bank_own", |s| join(s, "id-bank_own", &[]);
    container_label_of_another_stack: "the label", |s| container(s).labels = of_stack("bank");
    container_label_of_a_compose_project: "the label", |s| container(s).labels = labels(&[("com.docker.compose.project", "x")]);
    service_label_of_a_compose_project: "the label", |s| s.labels.insert("com.docker.compose.project".into(), "x".into());
    foreign_dependency: "dependency on bank_db",
        |s| s.depends_on.push(Dependency { service: "bank_db".into(), condition: Condition::Started });
}

#[test]
fn foreign_network_by_name_or_id_prefix() {
    for target in ["bank_own", "id-bank", "plain"] {
        refused(
            World::new().create(web(|s| join(s, target, &[]))),
            "does not exist in your stacks",
        );
    }
}

#[test]
fn foreign_network_with_the_id_of_the_bridge_as_its_name() {
    let (mut world, bridge) = (World::new(), model::task::BRIDGE_NETWORK_ID);
    world.add_network(bridge, of_stack("bank"));
    let spec = written(world.create(web(|s| join(s, bridge, &[]))));
    assert_eq!(spec.task.networks[0].target, bridge);
}

#[test]
fn macvlan_and_other_network_settings() {
    let refuses = |reason, edit: fn(&mut NetworkSpec)| {
        let mut spec = network("shop_net", of_stack("shop"));
        edit(&mut spec);
        refused(
            World::new().write(Write::CreateNetwork(Arc::new(spec))),
            reason,
        );
    };
    refuses("driver macvlan", |n| n.driver = driver("macvlan", &[]));
    refuses("--ingress", |n| n.ingress = true);
    refuses("--opt parent", |n| {
        n.driver = driver(OVERLAY, &[("parent", "eth0")])
    });
    refuses("the label", |n| {
        drop(n.labels.insert(SHARED_LABEL.into(), "*".into()))
    });
    refuses("--subnet", |n| {
        let net = "10.0.0.0/8".parse().unwrap();
        n.subnets.push(SubnetSpec {
            net,
            range: None,
            gateway: None,
        });
    });
}

#[test]
fn promotion_of_a_foreign_or_privileged_spec() {
    let promote = |id: &str| Write::PromoteService {
        id: id.into(),
        version: 1,
    };
    let world = World::with([privileged()]);
    refused(world.write(promote("id-shop_web")), "--privileged");
    refused(world.write(promote("id-bank_db")), "not in one of your");
}

#[test]
fn new_image_or_restart_of_a_privileged_spec() {
    let world = World::with([privileged()]);
    let mut spec = privileged();
    container(Arc::make_mut(&mut spec)).image = "other".into();
    refused(
        world.update(spec),
        "only an admin may change service shop_web",
    );
    refused(
        world.write(Write::RestartTasks(vec!["task-shop_web".into()])),
        "--privileged",
    );
    refused(
        world.write(Write::Rebalance(vec!["id-shop_web".into()])),
        "--privileged",
    );
}

#[test]
fn rollback_to_a_privileged_revision() {
    let world = World::with([privileged(), web(|_| {}), web(|s| task(s).force_update = 1)]);
    refused(world.roll_back(Some(1)), "to roll back to, --privileged");
    world.roll_back(Some(2)).unwrap();
    world.roll_back(None).unwrap();
}

#[test]
fn rollback_of_a_privileged_service_or_of_its_code() {
    let world = World::with([web(|_| {}), privileged()]);
    let (id, version, to) = ("id-shop_web".into(), 0, None);
    refused(
        world.write(Write::RollbackCode { id, version, to }),
        "only an admin may change",
    );
    refused(world.roll_back(None), "only an admin may change");
}

#[test]
fn exec_into_a_privileged_or_foreign_container() {
    refused(World::new().exec("bank_db"), "one of your stacks");
    let exec = |spec| World::with([spec]).exec("shop_web");
    refused(exec(privileged()), "--privileged");
    refused(
        exec(web(|s| mount(s, MountKind::Bind(None), "/"))),
        "bind mount",
    );
    refused(exec(web(|s| join(s, "host", &[]))), "network host");
    refused(
        exec(web(|s| join(s, "id-bank_own", &[]))),
        "network id-bank_own",
    );
    refused(exec(web(|s| secret(s, "id-bank_own"))), "secret shop_key");
    refused(exec(web(|s| volume(s, "shop_data"))), "has not checked");
    // The task counts, not the service's newer spec.
    refused(
        World::with([privileged(), web(|_| {})]).exec("shop_web"),
        "--privileged",
    );
}

#[test]
fn a_one_off_task_is_allowed_exactly_where_an_exec_is() {
    let run = |world: &World, service: &str| {
        let (id, asked) = (format!("id-{service}").into(), Default::default());
        world.write(Write::RunOneOff { id, asked })
    };
    refused(run(&World::new(), "bank_db"), "not in one of your stacks");
    for (spec, is_allowed) in [
        (web(|_| {}), true),
        (web(checked), true),
        // The deployer may not update this one.
        (web(|s| publish(s, 22, PublishMode::Ingress)), true),
        (privileged(), false),
        (web(|s| mount(s, MountKind::Bind(None), "/")), false),
        (web(|s| join(s, "host", &[])), false),
        (web(|s| join(s, "id-bank_own", &[])), false),
        (web(|s| secret(s, "id-bank_own")), false),
        (web(|s| volume(s, "shop_data")), false),
    ] {
        let world = World::with([spec.clone()]);
        let verdicts = [
            world.exec("shop_web").is_ok(),
            run(&world, "shop_web").is_ok(),
        ];
        assert_eq!(verdicts, [is_allowed; 2], "{spec:?}");
    }
}

#[test]
fn stack_label_that_is_missing_foreign_or_changed() {
    let world = World::with([web(|_| {})]);
    refused(
        world.create(web(|s| s.labels.edit(model::Labels::clear))),
        STACK_LABEL,
    );
    refused(world.create(service("bank", "web", |_| {})), STACK_LABEL);
    refused(
        world.update(web(|s| s.labels = of_stack("bank").into())),
        STACK_LABEL,
    );
    refused(
        world.update(service("bank", "db", |s| {
            s.labels = of_stack("shop").into()
        })),
        "not in one of your stacks",
    );
    let relabel = |id: &str, labels| {
        let (kind, spec) = (SecretOrConfigKind::Secret, secret_spec("", labels));
        world.write(Write::UpdateSecretOrConfig {
            id: id.into(),
            kind,
            version: 0,
            spec,
        })
    };
    refused(
        relabel("id-bank_own", of_stack("shop")),
        "not in one of your stacks",
    );
    refused(
        relabel("id-proxy", of_stack("shop")),
        "not in one of your stacks",
    );
    refused(relabel("id-shop_own", of_stack("bank")), STACK_LABEL);
    refused(relabel("id-shop_own", Labels::new()), STACK_LABEL);
    refused(
        relabel(
            "id-shop_own",
            labels(&[(STACK_LABEL, "shop"), (SHARED_LABEL, "*")]),
        ),
        SHARED_LABEL,
    );
    relabel(
        "id-shop_own",
        labels(&[(STACK_LABEL, "shop"), ("tier", "1")]),
    )
    .unwrap();
}

#[test]
fn name_of_another_stack() {
    let world = World::with([web(|_| {})]);
    for (name, reason) in [
        ("bank_web", "start it with shop_"),
        ("shopping", "start it with shop_"),
        ("SHOP_web", "start it with shop_"),
        ("shop_EU_web", "stack shop_eu"),
    ] {
        refused(world.create(web(|s| s.name = name.into())), reason);
        refused(world.create(web(|s| volume(s, name))), reason);
        refused(world.update(web(|s| volume(s, name))), reason);
        refused(
            world.write(Write::CreateNetwork(Arc::new(network(
                name,
                of_stack("shop"),
            )))),
            reason,
        );
        let (kind, spec) = (
            SecretOrConfigKind::Config,
            secret_spec(name, of_stack("shop")),
        );
        refused(
            world.write(Write::CreateSecretOrConfig { kind, spec }),
            reason,
        );
    }
}

#[test]
fn volume_name_that_a_shorter_stack_uses() {
    let world = World::with([web(|s| volume(s, "shop_eu_data-{{.Task.Slot}}"))]);
    let mut actor = deployer();
    actor.grant.stacks = ["shop_eu".to_owned()].into();
    let create = |name| {
        admit(
            &world.0,
            &actor,
            Write::CreateService(service("shop_eu", "db", |s| volume(s, name))),
        )
    };
    refused(create("shop_eu_data-1"), "another stack has a volume");
    create("shop_eu_cache").unwrap();
}

#[test]
fn alias_that_shadows_another_stack() {
    let world = World::with([service("bank", "db2", |_| {})]);
    let named = |name: &str| web(|s| container(s).hostname = name.into());
    for name in [
        "BANK_db",
        "ban\u{212a}_db",
        "bank_db.",
        "TASKS.bank_db",
        "1.bank_db",
        "bank_db.proxy",
        "bank_db.1.task",
        "db.bank_own",
    ] {
        let with_alias = web(|s| join(s, "shop_own", &[name]));
        for spec in [with_alias, named(name)] {
            refused(world.create(spec.clone()), "service of another stack");
            let rolled_back = World::with([spec, web(|_| {})]).roll_back(None);
            refused(rolled_back, "service of another stack");
        }
    }
    for template in [
        "bank_db{{.Task.Slot}}",
        "{{.Task.Slot}}.bank_db",
        "bank_db.{{.Node.Hostname}}",
    ] {
        refused(world.create(named(template)), "service of another stack");
    }
    for template in [r#"{{"bank_db"}}"#, "{{.Service.Labels.name}}"] {
        refused(world.create(named(template)), "template in the host name");
    }
    for name in [
        "db",
        "bank.example.com",
        "{{.Node.Hostname}}",
        "{{.Task.Name}}",
        "{{.Service.Name}}-{{ .Task.Slot }}",
    ] {
        world.create(named(name)).unwrap();
    }
}

#[test]
fn stored_host_name_template_whose_result_changes() {
    let labelled = |name: &str| {
        web(|s| {
            container(s).hostname = "{{.Service.Labels.name}}".into();
            s.labels.insert("name".into(), name.into());
        })
    };
    let world = World::with([labelled("web")]);
    world.update(labelled("web")).unwrap();
    world.update(labelled("www")).unwrap();
    refused(
        world.update(labelled("bank_db")),
        "service of another stack",
    );
}

fn with_host_name(name: &str) -> Arc<ServiceSpec> {
    web(|s| container(s).hostname = name.into())
}

#[test]
fn only_the_slot_matches_any_number() {
    let world = World::with([
        service("shop2", "web", |_| {}),
        service("pr13", "web", |_| {}),
    ]);
    for name in [
        "{{.Task.Name}}",
        "{{.Service.Name}}{{.Task.Slot}}",
        "pr2{{.Task.Slot}}_web",
        "pr{{.Task.Slot}}13_web",
    ] {
        world.create(with_host_name(name)).unwrap();
    }
    for name in ["pr{{.Task.Slot}}_web", "pr1{{.Task.Slot}}_web"] {
        refused(
            world.create(with_host_name(name)),
            "service of another stack",
        );
    }
}

#[test]
fn platform_in_a_host_name() {
    let world = World::with([service("bank", "linux", |_| {})]);
    world
        .create(with_host_name("web-{{.Node.Platform.Architecture}}"))
        .unwrap();
    let taken = with_host_name("bank_{{.Node.Platform.OS}}");
    refused(world.create(taken), "service of another stack");
}

#[test]
fn name_of_a_node_in_a_host_name() {
    let spec = with_host_name("bank_{{.Node.Hostname}}");
    World::new().create(spec.clone()).unwrap();
    refused(
        World::new().in_cluster().create(spec),
        "service of another stack",
    );
}

#[test]
fn an_alias_shadows_another_stack_only_if_a_query_can_be_so_long() {
    let create = |length: usize| {
        let alias = format!("{:x<length$}", "bank_db.");
        World::new().create(web(|s| join(s, "shop_own", &[&alias])))
    };
    refused(create(255), "service of another stack");
    create(256).unwrap();
}

#[test]
fn stored_names_stay_until_a_network_is_added() {
    let on = |networks: &[&str], host_name: &str, aliases: &[&str]| {
        web(|s| {
            container(s).hostname = host_name.into();
            for network in networks {
                join(s, network, aliases);
            }
        })
    };
    let computed = r#"{{if eq .Task.Slot "2"}}bank_db{{end}}"#;
    for (name, aliases) in [
        ("db.bank_own", vec![]),
        ("", vec!["db.bank_own"]),
        (computed, vec![]),
    ] {
        for [stored, sent] in [["id-shop_own", "shop_own"], ["shop_own", "id-shop_own"]] {
            let world = World::with([on(&[stored], name, &aliases)]);
            world.update(on(&[sent], name, &aliases)).unwrap();
            refused(
                world.update(on(&[sent, "proxy"], name, &aliases)),
                "host name",
            );
            refused(
                world.update(on(&[sent], name, &["bank_db"])),
                "name bank_db",
            );
        }
    }
}

#[test]
fn stored_host_name_template_that_yields_another_stacks_name() {
    let spec = with_host_name(r#"{{"bank_db"}}"#);
    refused(
        World::with([spec.clone()]).update(spec),
        "service of another stack",
    );
}

#[test]
fn volume_template_that_yields_a_path() {
    let spec = web(|s| volume(s, "shop_{{.Task.Slot}}/../bank_data"));
    refused(World::new().create(spec), "not a valid volume name");
}

fn from(image: &str, auth: &str) -> Arc<ServiceSpec> {
    web(|s| {
        container(s).image = image.into();
        s.registry_auth = Some(RegistryAuth(auth.into()));
    })
}

#[test]
fn credentials_of_a_held_update_that_is_superseded() {
    let superseded = |format| {
        let mut held = from("registry.example/app", "admin's");
        Arc::make_mut(&mut held).depends_on.push(Dependency {
            service: "shop_db".into(),
            condition: Condition::Started,
        });
        let mut world = World::with([from("mine.example/app", "mine")]);
        world.apply(Change::RaiseFormat { format });
        world.put(held);
        world.put(from("registry.example/app:2", "admin's"));
        world
    };
    let previous = |world: &World| {
        let service = world.0.service_by_name("shop_web").unwrap();
        service.previous_spec.as_ref()?.registry_auth.clone()
    };
    let world = superseded(model::feature::Release::OLDEST_IN_SWARM.format());
    assert_eq!(previous(&world), Some(RegistryAuth("mine".into())));
    refused(
        world.update(from("mine.example/app", "admin's")),
        "another registry",
    );
    // The entries of 0.2.0 keep their result. Such a swarm has no users.
    let mixed = superseded(3);
    assert_eq!(previous(&mixed), Some(RegistryAuth("admin's".into())));
}

#[test]
fn credentials_in_a_rollback_to_a_revision() {
    let current = from("registry.example/app:2", "new");
    for (image, auth) in [("mine.example/app", "old"), ("registry.example/app", "new")] {
        let spec = crate::back_to(&current, &from(image, "old"));
        assert_eq!(spec, *from(image, auth));
    }
}

#[test]
fn credentials_for_a_task_from_another_registry() {
    let stable = from("mine.example/app", "mine");
    let mut canary = from("registry.example/app", "admin's");
    Arc::make_mut(&mut canary).update_canary = 1;
    let world = World::with([stable.clone(), canary.clone()]);
    let sent = |spec: &ServiceSpec| crate::registry_auth(world.web(), &spec.task);
    assert_eq!(sent(&stable), stable.registry_auth);
    assert_eq!(sent(&canary), canary.registry_auth);
    assert_eq!(sent(&from("third.example/app", "")), None);
}

#[test]
fn rollback_that_adds_a_volume_with_the_name_of_another_stack() {
    let reserved = |force_update| {
        web(|s| {
            checked(s);
            volume(s, "shop_eu_data");
            task(s).force_update = force_update;
        })
    };
    let roll_back = |current| World::with([reserved(0), current]).roll_back(None);
    refused(roll_back(web(checked)), "reserved for stack shop_eu");
    roll_back(reserved(1)).unwrap();
}

#[test]
fn rollback_to_a_volume_that_no_node_checks() {
    let with_data = |mark: Option<&str>| {
        web(|s| {
            volume(s, "shop_data");
            task(s).volumes_of = mark.map(String::from);
        })
    };
    let (of_admin, marked, without) = (with_data(None), with_data(Some("shop")), web(|_| {}));
    let mut world = World::with([of_admin.clone(), without.clone()]);
    for to in [None, Some(1)] {
        refused(world.roll_back(to), "an admin chose the volume shop_data");
    }
    // Naming the volume again does not help, because the node may reject that template.
    world.put(marked.clone());
    refused(world.roll_back(Some(1)), "an admin chose the volume");
    // The revisions before the target do not count.
    let world = World::with([without.clone(), of_admin.clone(), marked.clone()]);
    world.roll_back(Some(2)).unwrap();
    for specs in [[of_admin, marked.clone()], [marked, without]] {
        let world = World::with(specs);
        world.roll_back(None).unwrap();
        world.roll_back(Some(1)).unwrap();
    }
}

#[test]
fn exec_into_a_task_whose_service_was_moved() {
    let mut world = World::with([web(|_| {}), service("shop", "db", |_| {})]);
    world.exec("shop_web").unwrap();
    world.put(web(|s| s.labels = of_stack("bank").into()));
    refused(world.exec("shop_web"), "no longer in one of your stacks");
}

#[test]
fn stored_credentials_for_another_registry() {
    let world = World::with([
        from("mine.example/app", "mine"),
        from("registry.example/app:1", "admin's"),
    ]);
    refused(
        world.update(from("mine.example/app", "admin's")),
        "another registry",
    );
    world
        .update(from("registry.example/app:2", "admin's"))
        .unwrap();
    world.update(from("mine.example/app", "mine")).unwrap();
    let public = web(|s| container(s).image = "mine.example/app".into());
    World::with([web(|_| {})]).update(public).unwrap();
}

#[test]
fn removal_of_foreign_objects_and_writes_to_the_swarm() {
    let (world, kind) = (World::new(), SecretOrConfigKind::Secret);
    for write in [
        Write::RemoveService("id-bank_db".into()),
        Write::RestartTasks(vec!["task-bank_db".into()]),
        Write::RemoveNetwork("id-bank_own".into()),
        Write::RemoveNetwork("id-proxy".into()),
        Write::RemoveSecretOrConfig {
            id: "id-proxy".into(),
            kind,
        },
        Write::Rebalance(Vec::new()),
        Write::GiveUpClaim("shop_data".into()),
        Write::MoveVolume {
            volume: "shop_data".into(),
            receiver: None,
            avoid: Vec::new(),
        },
        Write::CancelMove("shop_data".into()),
        Write::FailOver {
            volume: "shop_data".into(),
            to: "n1".into(),
            force: false,
            is_impaired: false,
        },
        Write::RemoveNode {
            id: "n1".into(),
            force: true,
        },
        Write::RemoveToken { name: "t".into() },
    ] {
        refused(world.write(write), "admin");
    }
}
