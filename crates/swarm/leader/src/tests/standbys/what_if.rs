//! The answers of `swarm what-if`. The simulator compares them with what then happens.

use super::super::routing::{SITE, limit_routers, routed};
use super::starts::{MISSING, binding, in_doubt, without_file, without_image};
use super::*;
use crate::what_if::{Facts, answer, worse_after};
use model::actor::{Grant, UserRole};
use model::address::FloatingAddress;
use model::dependency::{Condition, Dependency};
use model::service::HostWait;
use model::volume::backup::{BACKUP_LABEL, Saved, VolumeBackupChange};
use model::what_if::{Effect, WhatIf};

/// Each effect as `HOST KIND NAME SECONDS`, with a `!` if it needs a person.
pub(super) fn brief(answer: &WhatIf) -> String {
    let effects = answer
        .hosts
        .iter()
        .flat_map(|loss| loss.effects.iter().map(move |effect| (&loss.node, effect)));
    let texts = effects.map(|(host, effect)| {
        let seconds = effect
            .bound
            .map(|time| time.as_secs().to_string())
            .unwrap_or_default();
        format!(
            "{host} {} {} {seconds}{}",
            effect.kind.name(),
            effect.name,
            if effect.needs_person { "!" } else { "" }
        )
    });
    Vec::from_iter(texts).join(", ")
}

impl Swarm {
    fn facts(&self) -> Facts {
        let (h, standbys) = (
            &self.h,
            self.coordinator.current_reports(&self.h.store, self.now),
        );
        let voters = h
            .store
            .nodes()
            .filter_map(|node| Some((node.manager.as_ref()?.raft_id, !h.agents[&node.id].silent)));
        Facts {
            now: h.now,
            limits: Limits::default(),
            voters: voters.collect(),
            standbys,
        }
    }

    pub(super) fn what_if(&self) -> WhatIf {
        answer(&self.h.answered(), &self.facts(), None).unwrap()
    }

    pub(super) fn first_effect(&self, name: &str) -> Effect {
        self.what_if()
            .hosts
            .into_iter()
            .flat_map(|loss| loss.effects)
            .find(|effect| effect.name == name)
            .unwrap()
    }

    pub(super) fn make_managers(&mut self, nodes: &[&str]) {
        for node in nodes {
            let manager = Some(model::node::ManagerStatus {
                raft_id: node.as_bytes()[0].into(),
                addr: (*node).into(),
            });
            self.h.write(vec![Change::SetNodeManager {
                id: (*node).into(),
                manager,
            }]);
        }
    }

    fn worse(&self, role: UserRole, spec: ServiceSpec) -> String {
        let write = match self.h.store.service_by_name(&spec.name) {
            Some(old) => Write::UpdateService {
                id: old.id.clone(),
                version: old.meta.version,
                spec: spec.into(),
            },
            None => Write::CreateService(spec.into()),
        };
        let answer = worse_after(
            &self.h.store,
            &self.facts(),
            (&Grant::of(role), |_| Ok(())),
            write,
        )
        .unwrap();
        assert_eq!(answer.unexamined, 0);
        brief(&answer)
    }
}

#[test]
fn a_failover_is_predicted_only_where_its_rules_allow_one() {
    let mut s = Swarm::with(AUTO);
    assert_eq!(brief(&s.what_if()), "a volume data 12, a service db 29");
    for (age, blocked, loss, why) in [
        (Some(61), "", "61", "exceeds max-loss"),
        (Some(1), "b", "12", "in use"),
        (None, "", "", "no complete copy"),
    ] {
        (s.age, s.blocked) = (age.map(Duration::from_secs), blocked);
        s.pass(1);
        assert_eq!(
            brief(&s.what_if()),
            format!("a volume data {loss}!, a service db !")
        );
        assert!(
            s.first_effect("data").reason.contains(why),
            "{:?}",
            s.what_if()
        );
    }
    let manual = Swarm::with("every=10s").first_effect("data");
    assert!(
        manual.needs_person
            && manual.remedy.starts_with("add failover=auto")
            && manual.remedy.contains("sync=write")
            && manual.reason.ends_with("the standby on host-b")
    );
}

#[test]
fn without_a_quorum_nothing_moves_and_a_lease_needs_its_standby() {
    let mut s = Swarm::with(AUTO);
    s.make_managers(&["a", "b"]);
    let without = "a quorum  !, a volume data 12!, a service db !, b quorum  !, b service db !";
    assert_eq!(brief(&s.what_if()), without);
    assert!(s.first_effect("").remedy.contains("three managers"));
    s.make_managers(&["c"]);
    assert_eq!(brief(&s.what_if()), "a volume data 12, a service db 31");
    s.edit = |_, _, report| {
        report
            .unconfirmed
            .extend(report.copies.iter().map(|copy| copy.id.clone()));
        true
    };
    s.pass(1);
    assert_eq!(brief(&s.what_if()), "a volume data 12, a service db 631");
    s.lose("c", 10);
    assert_eq!(
        (brief(&s.what_if()).as_str(), &s.what_if().notes[..]),
        (
            without,
            &["these nodes are down already: host-c".to_owned()][..]
        )
    );
    assert!(answer(&s.h.store, &s.facts(), Some(&"c".into())).is_err());
}

#[test]
fn a_backup_limits_the_loss_unless_it_is_in_doubt() {
    let (mut s, mut spec) = (Swarm::with(AUTO), db(1));
    spec.labels.insert(BACKUP_LABEL.into(), "every=1h".into());
    s.h.write(vec![Change::VolumeBackups(
        VolumeBackupChange::SetDestination(Box::default()),
    )]);
    s.deploy(spec);
    assert_eq!(brief(&s.what_if()), "a volume data !, a service db !");
    let (id, saved) = (
        s.claim().backup_run().unwrap().id.clone(),
        Some(Saved {
            id: "a".into(),
            ..Saved::default()
        }),
    );
    s.h.write(vec![Change::VolumeBackups(VolumeBackupChange::End {
        id,
        volume: "data".into(),
        saved,
        error: None,
    })]);
    assert_eq!(brief(&s.what_if()), "a volume data 3600!, a service db !");
    s.h.store.record_own_backups(&"a".into(), true);
    let effect = s.first_effect("data");
    assert!(effect.bound.is_none() && effect.reason.ends_with("on a disk of the same host"));
    s.h.store.record_own_backups(&"a".into(), false);
    assert_eq!(s.worse(UserRole::Admin, db(1)), "a volume data !");
    s.h.write(vec![Change::VolumeBackups(VolumeBackupChange::Checked {
        volume: "data".into(),
        damage: Some("cut".into()),
    })]);
    assert_eq!(s.first_effect("data").bound, None);
}

#[test]
fn tasks_are_replaced_as_their_specs_say() {
    let one = replicated("web", 1);
    let check = model::container::Healthcheck {
        interval: SECOND * 2,
        start_period: SECOND * 10,
        ..Default::default()
    };
    let limited = changed(&replicated("web", 3), |task| {
        task.placement.get_or_insert_default().max_replicas = 1
    });
    for (spec, seconds, needs_person, why) in [
        (one.clone(), Some(8), false, "starts again elsewhere"),
        (
            changed(&one, |task| task.container.healthcheck = Some(check)),
            Some(18),
            false,
            "starts again",
        ),
        (
            ServiceSpec {
                host_wait: Some(HostWait::For(SECOND * 3600)),
                ..one.clone()
            },
            Some(3608),
            false,
            "starts again",
        ),
        (
            ServiceSpec {
                host_wait: Some(HostWait::Forever),
                ..one.clone()
            },
            None,
            true,
            "waits for its host",
        ),
        (on(&one, "c"), None, true, "finds no room"),
        (
            on(&spec("web", Mode::Global), "c"),
            None,
            true,
            "no other node runs it",
        ),
        (limited, None, false, "2 of 3 are left"),
        (
            mounting(&replicated("web", 3), "own-{{.Task.Slot}}", false),
            None,
            true,
            "2 of 3 are left, because it waits for volume own-",
        ),
    ] {
        let mut s = Swarm::with(AUTO);
        // Without a measured start, the health check gives the estimate.
        s.h.replay_as(Release::V0_6);
        s.h.start(spec);
        s.h.raise_to_floor();
        let effect = s.first_effect("web");
        assert!(
            (effect.bound, effect.needs_person) == (seconds.map(Duration::from_secs), needs_person)
                && effect.reason.contains(why),
            "{effect:?}"
        );
    }
    let mut s = Swarm::with(AUTO);
    s.h.start(spec("agent", Mode::Global));
    s.h.start(on(&replicated("nowhere", 1), "d"));
    s.h.start(mounting(&replicated("web", 2), "split", false));
    assert_eq!(
        brief(&s.what_if()),
        "a volume data 12, a service db 29, b volume split !, c volume split !"
    );
    assert_eq!(
        s.what_if().notes,
        ["these services serve nothing now, and are left out: nowhere"]
    );
}

#[test]
fn a_job_keeps_the_room_that_it_gets_after_the_loss() {
    let reserving = |spec: &ServiceSpec, cpus: i64| {
        changed(spec, |task| {
            task.container.image = "endless".into();
            let resources = task.resources.get_or_insert_default();
            resources.reservations.get_or_insert_default().nano_cpus = cpus * 1_000_000_000;
        })
    };
    let filler = |node, cpus| reserving(&on(&replicated(&format!("on-{node}"), 1), node), cpus);
    let once = Mode::ReplicatedJob {
        max_concurrent: Some(1),
        total_completions: Some(1),
    };
    let mut s = Swarm::with(AUTO);
    s.h.start(filler("a", 64));
    let on_b = s.h.start(filler("b", 64));
    s.h.start(reserving(&spec("batch", once), 30));
    s.h.start(reserving(&replicated("web", 1), 30));
    s.h.update(&on_b, filler("b", 30)).unwrap();
    s.h.advance(30 * SECOND);
    let effect = s.first_effect("web");
    assert!(
        effect.needs_person && effect.reason.contains("finds no room"),
        "{effect:?}"
    );
}

#[test]
fn a_new_canary_that_replaces_the_last_task_stops_its_service() {
    use model::service::{UpdateConfig, UpdateOrder};
    for (order, stops) in [
        (UpdateOrder::StopFirst, true),
        (UpdateOrder::StartFirst, false),
    ] {
        let mut s = Swarm::with(AUTO);
        let mut web = changed(&spec("web", Mode::Global), |task| {
            let placement = task.placement.get_or_insert_default();
            placement.constraints = vec!["node.id!=a".into()];
        });
        web.update_canary = 1;
        web.update = Some(UpdateConfig {
            order: Some(order),
            ..web.update_config()
        });
        let id = s.h.start(web.clone());
        s.h.execute(Write::UpdateService {
            version: s.h.service(&id).meta.version,
            id,
            spec: changed(&web, |task| task.force_update += 1).into(),
        })
        .unwrap();
        s.h.advance(60 * SECOND);
        let effects = brief(&s.what_if());
        assert_eq!(effects.contains("b service web 18"), stops, "{effects}");
        assert_eq!(effects.matches("web").count(), usize::from(stops));
    }
}

#[test]
fn a_route_stops_with_its_dependencies_its_address_and_the_last_router() {
    let mut s = Swarm::with(AUTO);
    let depends_on = vec![Dependency {
        service: "db".into(),
        condition: Condition::Started,
    }];
    let web = s.h.start(ServiceSpec {
        depends_on,
        ..routed("web", 3, SITE)
    });
    s.pass(2);
    let route = s.h.service(&web).routes_in_force()[0].key();
    assert!(s.what_if().notes[0].contains("no floating address"));
    let mut address = FloatingAddress::default();
    address.spec.address = "192.0.2.10/24".parse().unwrap();
    s.h.write(crate::addresses::moved(
        &s.h.store,
        &address,
        Some("c".into()),
        "",
        s.h.now,
    ));
    let expected = |time: &str| {
        format!(
            "a volume data 12, a service db 29, a route {route} 29, c address 192.0.2.10 {time}, c route {route} {time}"
        )
    };
    assert_eq!(
        (brief(&s.what_if()), s.what_if().notes),
        (expected("3"), Vec::new())
    );
    limit_routers(&mut s.h, "node.id==c");
    assert_eq!(brief(&s.what_if()), expected("!"));
    let last = s
        .what_if()
        .hosts
        .into_iter()
        .flat_map(|loss| loss.effects)
        .last();
    assert_eq!(last.unwrap().reason, "no other node runs a router");
}

#[test]
fn no_failover_is_promised_that_the_provider_would_not_make() {
    use crate::tests::providers::{calls_end, looked_up, rent};
    let mut s = Swarm::with(AUTO);
    rent(&mut s.h, "c");
    let needs_person = |s: &Swarm| s.first_effect("192.0.2.10").needs_person;
    looked_up(&mut s.h, "a", "");
    assert!(!needs_person(&s));
    calls_end(&mut s.h, Some("status 401"));
    assert!(needs_person(&s));
    calls_end(&mut s.h, None);
    looked_up(&mut s.h, "b", "");
    assert!(
        needs_person(&s)
            && s.first_effect("192.0.2.10")
                .remedy
                .contains("starling.server")
    );
    looked_up(&mut s.h, "b", "host-b");
    let (address, to) = ([192, 0, 2, 10].into(), Some("b".into()));
    let write = model::routing::RoutingWrite::MoveAddress { address, to };
    s.h.execute(Write::Routing(Box::new(write))).unwrap();
    calls_end(&mut s.h, Some("status 401"));
    assert!(brief(&s.what_if()).contains("c address 192.0.2.10 !"));
}

#[test]
fn the_advice_names_the_service_that_writes_to_a_volume_now() {
    let mut s = Swarm::with(AUTO);
    let first = s.h.start(mounting(&replicated("first", 1), "files", false));
    s.h.update(&first, replicated("first", 1)).unwrap();
    s.pass(10);
    s.h.start(mounting(&replicated("writer", 1), "files", false));
    s.h.start(mounting(&replicated("reader", 1), "files", true));
    assert_eq!(
        s.first_effect("files").remedy,
        "label service writer starling.standby=sync=write,failover=auto, and \
         starling.backup=every=auto,keep-within=24h,keep-hourly=24,keep-daily=14,keep-weekly=8 for backups"
    );
}

#[test]
fn a_stack_is_advised_to_deploy_with_protect_unless_it_has() {
    let mut s = Swarm::with(AUTO);
    let mut spec = mounting(&replicated("shop_db", 1), "files", false);
    (spec.labels).insert(model::actor::STACK_LABEL.into(), "shop".into());
    let id = s.h.start(spec.clone());
    assert_eq!(
        s.first_effect("files").remedy,
        "deploy stack shop with 'starling stack deploy --protect'"
    );
    (spec.labels).insert(notation::mounts::PROTECTED_LABEL.into(), "true".into());
    s.h.update(&id, spec).unwrap();
    s.pass(10);
    let remedy = s.first_effect("files").remedy;
    assert!(remedy.starts_with("label service shop_db"), "{remedy}");
}

#[test]
fn a_write_is_worse_only_by_what_it_changes() {
    let mut s = Swarm::with(AUTO);
    s.h.start(replicated("web", 2));
    let other = mounting(&replicated("other", 1), "new", false);
    for (spec, expected) in [
        (
            changed(&labelled(db(1), AUTO), |task| task.force_update = 1),
            "",
        ),
        (labelled(db(1), "every=5s,failover=auto"), ""),
        (
            labelled(db(1), "every=20s,failover=auto"),
            "a volume data 22",
        ),
        (
            labelled(db(1), "every=10s"),
            "a volume data 12!, a service db !",
        ),
        (db(1), "a volume data !, a service db !"),
        (replicated("web", 1), "b service web 12"),
        (
            ServiceSpec {
                update_canary: 1,
                ..on(&replicated("web", 2), "c")
            },
            "c service web !",
        ),
        (replicated("db", 2), ""),
        (replicated("other", 1), ""),
        (labelled(other.clone(), AUTO), ""),
        (other.clone(), "a volume new !, a service other !"),
    ] {
        assert_eq!(s.worse(UserRole::Admin, spec), expected);
    }
    assert_eq!(
        s.worse(UserRole::Deployer, other),
        "",
        "it is in none of its stacks"
    );
}

#[test]
fn writers_that_need_a_new_standby_stop_for_an_unknown_time() {
    for (option, is_bounded) in [("", true), (",alone=wait", false)] {
        let mut s = in_step::with_sync(&format!("sync=commit,failover=auto{option}"));
        in_step::ask(&mut s, "a");
        s.make_managers(&["a", "b", "c"]);
        assert_eq!(s.first_effect("db").bound.is_some(), is_bounded);
        assert_eq!(
            s.first_effect("data").summary(),
            "volume data loses no commit"
        );
    }
}

#[test]
fn a_service_recovers_only_on_a_host_that_has_said_yes() {
    let no_image = without_image(model::start::Registry::Refuses);
    for (answer, why) in [
        (without_file(), MISSING),
        (no_image, "it lacks image"),
        (in_doubt(), "it is unknown"),
    ] {
        let mut s = Swarm::with(AUTO);
        s.h.start_on(replicated("web", 1), "c");
        s.h.answer("b", "web", &answer);
        assert_eq!(s.first_effect("web").needs_person, why == "it is unknown");
        s.h.answer("a", "web", &answer);
        s.h.answer("b c", "db", &answer);
        for name in ["web", "db"] {
            let effects = s.what_if().hosts.into_iter().flat_map(|it| it.effects);
            let all = Vec::from_iter(effects.filter(|it| it.name == name || it.name == "data"));
            assert!(
                s.first_effect(name).needs_person && all.iter().any(|it| it.reason.contains(why)),
                "{all:?}"
            );
        }
    }
}

#[test]
fn the_last_good_task_of_a_paused_update_is_not_replaced() {
    let mut s = Swarm::with(AUTO);
    let web = s.h.start_on(replicated("web", 1), "c");
    s.h.agents
        .values_mut()
        .for_each(|agent| agent.missing_image = Some("broken"));
    s.h.update(
        &web,
        changed(&replicated("web", 1), |task| {
            task.container.image = "broken".into()
        }),
    )
    .unwrap();
    s.pass(10);
    let effect = s.first_effect("web");
    assert!(
        effect.needs_person && effect.remedy.contains("service rollback web"),
        "{effect:?}"
    );
}

#[test]
fn a_canary_that_would_be_rolled_back_is_not_blamed_on_a_host() {
    let mut s = Swarm::with(AUTO);
    let web = s.h.start_on(replicated("web", 1), "c");
    let mut spec = changed(&replicated("web", 1), |task| {
        task.container.image = "next".into();
        task.placement.get_or_insert_default().constraints = vec!["node.id==c".into()];
    });
    (spec.update_canary, spec.progress_deadline) = (1, Some(Duration::from_secs(60)));
    spec.update.get_or_insert_default().failure_action = model::service::FailureAction::Rollback;
    s.h.update(&web, spec).unwrap();
    s.pass(30);
    let effect = s.first_effect("web");
    assert!(
        effect.needs_person && effect.reason.contains("would be rolled back"),
        "{effect:?}"
    );
}

#[test]
fn data_in_a_bind_needs_a_person_unless_a_label_or_the_host_says_otherwise() {
    let mut s = Swarm::with(AUTO);
    let mut spec = binding(&replicated("web", 1), "/srv/postgres", false);
    assert!(
        s.worse(UserRole::Admin, spec.clone())
            .contains("volume /srv/postgres !")
    );
    let web = s.h.start_on(spec.clone(), "c");
    assert_eq!(
        s.first_effect("/srv/postgres").summary(),
        "volume /srv/postgres loses all its data"
    );
    let is_safe = |s: &Swarm| !brief(&s.what_if()).contains('!');
    spec.labels.insert(
        model::volume::storage::SHARED_MOUNTS_LABEL.into(),
        "/0".into(),
    );
    s.h.update(&web, spec).unwrap();
    assert!(is_safe(&s));
    s.h.start_on(
        mounting(
            &binding(&replicated("agent", 1), "/srv/socket", false),
            "",
            false,
        ),
        "c",
    );
    assert!(!is_safe(&s));
    let socket = model::start::Answer {
        special: vec!["/0".into()],
        has_image: true,
        ..Default::default()
    };
    s.h.answer("c", "agent", &socket);
    assert!(is_safe(&s) && s.what_if().notes[0].ends_with("gets empty: agent"));
}

#[test]
fn a_route_stops_with_its_login_server() {
    let mut s = Swarm::with(AUTO);
    s.h.start(on(
        &routed("login", 1, "http://login.example.com,port=80"),
        "c",
    ));
    let web =
        s.h.start(routed("web", 3, &format!("{SITE},forward-auth=login:80")));
    s.pass(2);
    let effect = s.first_effect(&s.h.service(&web).routes_in_force()[0].key());
    assert!(effect.needs_person && effect.reason == "it needs service login");
}

#[test]
fn a_service_that_is_not_restarted_is_replaced_while_it_runs_and_needs_nothing_once_it_has_completed()
 {
    use model::task::{RestartCondition, RestartPolicy};
    for condition in [RestartCondition::OnFailure, RestartCondition::None] {
        let mut s = Swarm::with(AUTO);
        for name in ["exits", "serves"] {
            s.h.create(changed(&replicated(name, 1), |it| {
                it.container.image = name.into();
                it.restart = Some(RestartPolicy {
                    condition,
                    ..RestartPolicy::default()
                });
            }));
        }
        s.pass(3);
        let answer = s.what_if();
        let said = brief(&answer);
        assert!(
            said.contains("service serves") && !said.contains('!'),
            "{said}"
        );
        assert!(!format!("{answer:?}").contains("exits"), "{answer:?}");
    }
}

#[test]
fn a_service_whose_secret_was_removed_cannot_start_elsewhere() {
    for is_removed in [false, true] {
        let mut s = Swarm::with(AUTO);
        let (id, kind) = (s.h.secret("key", 4), SecretOrConfigKind::Secret);
        let first = with_secret(&replicated("web", 1), &id, "key");
        let web = s.h.create(first.clone());
        s.h.update(&web, replicated("web", 1)).unwrap();
        s.h.settle();
        if is_removed {
            (s.h.execute(Write::RemoveSecretOrConfig { id, kind })).unwrap();
        }
        // The agents of the harness take no task without its secret, so they do not see this rollback.
        let store = &mut s.h.store;
        let rollback = Proposal {
            request: None,
            at: s.h.now,
            changes: vec![Change::UpdateService {
                if_version: store.service(&web).unwrap().meta.version,
                id: web,
                spec: first.into(),
                cause: model::service::RevisionCause::FailedUpdate,
                status: None,
            }],
        };
        assert_eq!(
            store.apply(store.index() + 1, &[rollback]).outcomes,
            [Ok(())]
        );
        let effect = s.first_effect("web");
        let found = (effect.needs_person, effect.reason.contains("was removed"));
        assert_eq!(found, (is_removed, is_removed), "{effect:?}");
    }
}
