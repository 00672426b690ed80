//! A stack on one host stays whole, and keeps its standbys, while its volumes change.

use super::one_host::{SYNC, listing, member, spread};
use super::*;
use model::ClaimState;
use model::stack::{RestorePhase, RestoredVolume, StackAction, StackRestore, StackWrite};
use model::volume::copies::VolumeCopy;

fn sync(name: &str, volumes: &str) -> ServiceSpec {
    labelled(member(name, volumes), SYNC)
}

/// A small stack whose first deploy has ended, with its standby in step.
fn shop(specs: &[ServiceSpec]) -> Swarm {
    let mut s = Swarm::for_stacks();
    s.edit = listing;
    s.stack(specs);
    s.pass(30);
    s
}

#[test]
fn the_volumes_of_a_first_deploy_become_one_group() {
    let late = ServiceSpec {
        depends_on: vec![model::dependency::Dependency {
            service: "db".into(),
            condition: model::dependency::Condition::Healthy,
        }],
        ..sync("web", "uploads")
    };
    let mut s = Swarm::for_stacks();
    s.edit = listing;
    s.h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    let slow = changed(&sync("db", "data"), |it| it.container.image = "slow".into());
    s.stack(&[slow, late]);
    assert_eq!(s.groups(), "data:ab");
    s.h.agents.get_mut("a").unwrap().slow_image = None;
    s.pass(60);
    assert!(s.groups().starts_with("data+uploads:a"), "{}", s.groups());
}

#[test]
fn no_commit_is_lost_whenever_the_host_fails_after_a_change_of_volumes() {
    let changes = [
        sync("cache", "cache"),
        sync("db", "data wal"),
        sync("web", ""),
        sync("web", "media"),
    ];
    for (change, seconds) in changes.iter().flat_map(|it| (0..6).map(move |at| (it, at))) {
        let mut s = shop(&[sync("db", "data"), sync("web", "uploads")]);
        let (case, before) = (format!("{} {seconds}", change.name), s.state().clone());
        s.try_stack(std::slice::from_ref(change)).unwrap();
        s.pass(seconds);
        assert!(s.state().lists(&before.members[0]), "{case}");
        s.lose("a", 40);
        assert_eq!(s.claim().node.as_str(), "b", "{case}");
        let failover = s.state().failover.as_ref().unwrap();
        assert_eq!(failover.age, Some(Duration::ZERO), "{case}");

        // A volume that had no standby yet follows when its host is back.
        s.h.agents.get_mut("a").unwrap().silent = false;
        s.h.connect(&"a".into());
        s.pass(15);
        s.finish_moves("b");
        let hosts = s.hosts(&format!("db web {}", change.name));
        assert_eq!(hosts, "b b b", "{case}");
    }
}

#[test]
fn a_volume_that_no_task_has_used_does_not_keep_its_service_down() {
    let mut s = shop(&[sync("db", "data")]);
    s.h.agents.get_mut("a").unwrap().missing_image = Some("next");
    let next = changed(&sync("db", "data wal"), |it| {
        it.container.image = "next".into()
    });
    s.stack(&[next]);
    let wal = |s: &Swarm| s.h.store.claim("wal").unwrap().clone();
    assert_eq!(wal(&s).state, ClaimState::New);
    s.lose("a", 60);
    assert_eq!((s.hosts("db"), wal(&s).node.as_str()), ("b".into(), "b"));
}

#[test]
fn a_used_volume_without_a_standby_is_never_replaced_by_an_empty_one() {
    let mut s = shop(&[sync("db", "data")]);
    s.try_stack(&[sync("db", "data wal")]).unwrap();
    let wal = |s: &Swarm| s.h.store.claim("wal").unwrap().clone();
    let before = wal(&s);
    assert_eq!(before.state, ClaimState::Marked);
    s.lose("a", 600);
    assert_eq!((s.hosts("db"), &wal(&s).mark), ("".into(), &before.mark));
}

#[test]
fn an_operator_fails_over_all_parts() {
    let mut s = shop(&[sync("db", "data")]);
    s.stack(&[sync("web", "uploads")]);
    assert_eq!(s.groups(), "data:ab uploads:ab");
    assert_eq!(s.fail_over("b", true), "");
    let claims = s.h.store.claims();
    assert_eq!(claims.filter(|it| it.failing_over().is_some()).count(), 2);
    s.pass(30);
    assert_eq!(s.hosts("db web"), "b b");
}

#[test]
fn an_undo_is_refused_if_it_would_split_the_stack() {
    let undo = |places: &[(&str, &str)]| {
        let mut s = shop(&[sync("db", "data wal")]);
        let former = |volume: &str| VolumeCopy {
            name: format!("{volume}.retired-1"),
            mark: format!("former-{volume}"),
            is_settled: true,
            ..VolumeCopy::of(s.h.store.claim(volume).unwrap())
        };
        let copies = Vec::from_iter(places.iter().map(|it| (it.1, former(it.0))));
        for node in ["b", "c"] {
            let own = copies.iter().filter(|it| it.0 == node);
            s.h.has(node, &Vec::from_iter(own.map(|it| it.1.clone())));
        }
        let volumes = copies.into_iter().map(|(_, copy)| {
            RestoredVolume::new(copy.volume, copy.mark, String::new(), &"a".into())
        });
        let write = Write::Stack(StackWrite {
            name: "shop".into(),
            after: s.h.store.stack("shop").unwrap().number(),
            action: StackAction::Restore(Box::new(StackRestore {
                number: 1,
                step: 1,
                phase: RestorePhase::Stopping,
                volumes: volumes.collect(),
                ..StackRestore::default()
            })),
        });
        let refusal = s.h.execute(write).err().map(|it| it.to_string());
        s.pass(15);
        assert_eq!(s.hosts("db") == "a", refusal.is_some());
        refusal.unwrap_or_default()
    };
    let refusal = undo(&[("data", "c")]);
    assert!(
        refusal.ends_with("wal would stay on host-a: first run 'starling volume move data host-c'"),
        "{refusal}"
    );
    let refusal = undo(&[("data", "c"), ("wal", "b")]);
    assert!(refusal.contains("of volume wal on host-b"), "{refusal}");
    assert_eq!(undo(&[("data", "c"), ("wal", "c")]), "");
}

#[test]
fn each_node_learns_where_the_protected_volumes_are() {
    let mut s = shop(&[sync("db", "data")]);
    s.h.start(mounting(&replicated("plain", 1), "plain", false));
    let known = |s: &Swarm| {
        let planner = crate::volumes::orders::Planner::default();
        let all = planner.orders(&s.h.store, |_, _| Default::default());
        all.of(&"c".into()).clone()
    };
    let places = |it: &model::volume::orders::Orders| {
        String::from_iter(
            it.protected
                .iter()
                .map(|it| format!("{}:{}", it.name, it.host)),
        )
    };
    let before = known(&s);
    assert_eq!(places(&before), "data:host-a");
    s.lose("a", 40);
    assert_eq!(places(&known(&s)), "data:host-b");
    assert_ne!(known(&s).protected_version, before.protected_version);
}

#[test]
fn a_service_that_is_added_during_a_failover_waits_for_it() {
    for (label, fails) in [(AUTO, false), ("every=10s", true)] {
        let mut s = shop(&[labelled(member("db", "data"), label)]);
        while s.h.state("a") != NodeState::Down {
            s.lose("a", 1);
        }
        let write = Write::CreateService(labelled(member("cache", "cache"), label).into());
        let plan = crate::plan(
            s.h.store.clone(),
            s.h.now,
            &Limits::default(),
            write.clone(),
        );
        assert_eq!(plan.unwrap().fails, fails, "{label}");
        s.h.execute(write).unwrap();
        s.pass(40);
        assert_eq!(s.hosts("cache"), if fails { "" } else { "b" });
    }
}

#[test]
fn only_the_loss_of_its_own_host_concerns_a_service_that_is_starting() {
    let mut s = shop(&[sync("db", "data")]);
    s.h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    s.stack(&[changed(&sync("db", "data"), |it| {
        it.container.image = "slow".into()
    })]);
    let losses = s.what_if().hosts.into_iter();
    let stopping = losses.filter(|it| it.effects.iter().any(|it| it.needs_person));
    assert_eq!(
        String::from_iter(stopping.map(|it| it.node.to_string())),
        "a"
    );
}

#[test]
fn a_restore_records_which_standby_had_the_data_that_it_replaces() {
    let mut s = shop(&[sync("db", "data")]);
    let format = model::feature::Release::CURRENT.format();
    s.h.write(vec![Change::RaiseFormat { format }]);
    let volume = RestoredVolume {
        replaces: s.claim().mark.to_string(),
        ..RestoredVolume::new("data".into(), "id".into(), "copy".into(), &"a".into())
    };
    let restore = StackRestore {
        number: 1,
        step: 1,
        at: Some(s.h.now),
        phase: RestorePhase::Switching,
        volumes: vec![volume],
        ..StackRestore::default()
    };
    let (name, action) = ("shop".into(), StackAction::Restore(Box::new(restore)));
    s.h.execute(Write::Stack(StackWrite {
        name,
        after: 1,
        action,
    }))
    .unwrap();
    let stored = s.h.store.stack("shop").unwrap().open_restore().unwrap();
    let standby = model::volume::moves::retired_name("data", s.state().members[0].id.as_str());
    assert_eq!(stored.volumes[0].standby, standby);
}

#[test]
fn a_volume_that_had_files_before_its_claim_is_never_replaced_by_an_empty_one() {
    let mut s = shop(&[sync("db", "data")]);
    s.h.has_volumes("a", &[("data", "shop", false), ("wal", "", false)]);
    s.h.agents.get_mut("a").unwrap().missing_image = Some("next");
    s.stack(&[changed(&sync("db", "data wal"), |it| {
        it.container.image = "next".into()
    })]);
    let wal = |s: &Swarm| s.h.store.claim("wal").unwrap().clone();
    assert_eq!(wal(&s).state, ClaimState::New);
    s.lose("a", 60);
    assert_eq!((s.claim().node.as_str(), wal(&s).node.as_str()), ("b", "a"));
}

#[test]
fn a_volume_that_the_stack_has_left_on_another_host_must_move_before_it_is_mounted_again() {
    let mut s = shop(&[sync("db", "data")]);
    let outside = spread(sync("tool", "uploads"));
    let tool = s.h.start(on(&outside, "c"));
    s.h.execute(Write::RemoveService(tool)).unwrap();
    s.pass(5);
    let refusal = s.try_stack(&[sync("web", "uploads")]).unwrap_err();
    assert!(
        refusal.ends_with("'starling volume move uploads host-a'"),
        "{refusal}"
    );
    assert_eq!(s.h.ask_move("uploads", Some("a")), "");
    s.finish_moves("a");
    s.stack(&[sync("web", "uploads")]);
    assert_eq!(s.hosts("db web"), "a a");
}

#[test]
fn neither_an_update_nor_a_rollback_mounts_a_volume_of_another_host() {
    let mut s = shop(&[sync("db", "data"), sync("web", "uploads")]);
    s.stack(&[sync("web", "")]);
    // The unmounted volume leaves its group with a failover.
    assert_eq!(s.fail_over("b", true), "");
    s.pass(60);
    assert_eq!(s.h.ask_move("data", Some("a")), "");
    s.finish_moves("a");
    let places =
        s.h.store
            .claims()
            .map(|it| format!("{}:{}", it.volume, it.node));
    assert_eq!(Vec::from_iter(places), ["data:a", "uploads:b"]);
    let web = s.h.store.service_by_name(&sync("web", "").name).unwrap();
    let (id, version) = (web.id.clone(), web.meta.version);
    let update = s.h.update(&id, sync("web", "uploads"));
    let rollback = s.h.execute(Write::RollbackService {
        id,
        version,
        to: None,
    });
    for outcome in [update, rollback] {
        let refusal = outcome.unwrap_err().to_string();
        assert!(
            refusal.ends_with("'starling volume move uploads host-a'"),
            "{refusal}"
        );
    }
    s.pass(15);
    assert_eq!(s.hosts("db web"), "a a");
}

/// The volume `data` of the service `db` is on `a`, and the unused `uploads` on this node.
fn with_uploads_on(node: &str) -> Swarm {
    let mut s = shop(&[spread(sync("db", "data"))]);
    let tool = s.h.start(on(&spread(sync("tool", "uploads")), node));
    s.h.execute(Write::RemoveService(tool)).unwrap();
    s.pass(5);
    s
}

fn update_db(s: &mut Swarm, image: &str) -> Result<Written, ControlError> {
    let id = s.h.store.service_by_name("db").unwrap().id.clone();
    let both = spread(sync("db", "data uploads"));
    s.h.update(&id, changed(&both, |it| it.container.image = image.into()))
}

#[test]
fn a_service_gets_volumes_of_two_hosts_only_while_one_is_on_its_way() {
    let ways: [fn(&mut Swarm) -> String; 2] = [
        |s| s.h.ask_move("uploads", Some("a")),
        |s| s.fail_over("b", true),
    ];
    for way in ways {
        let mut s = with_uploads_on("b");
        update_db(&mut s, "v2").unwrap_err();
        assert_eq!(way(&mut s), "");
        update_db(&mut s, "v2").unwrap();
    }
}

#[test]
fn a_service_whose_volumes_are_apart_can_still_be_changed() {
    let mut s = with_uploads_on("b");
    assert_eq!(s.h.ask_move("uploads", Some("a")), "");
    update_db(&mut s, "v2").unwrap();
    s.h.execute(Write::CancelMove("uploads".into())).unwrap();
    s.pass(5);
    assert!(s.h.store.claims().all(|it| it.moving().is_none()));
    update_db(&mut s, "v3").unwrap();
}

#[test]
fn a_service_that_does_not_share_the_host_may_mount_a_volume_of_another() {
    let mut s = with_uploads_on("c");
    s.stack(&[sync("db", "data")]);
    let next = changed(&sync("db", "data"), |it| it.container.image = "v2".into());
    s.stack(&[next, spread(sync("tool", "uploads"))]);
    assert_eq!(s.hosts("db tool"), "a c");
}
