//! Dry runs, and what a run refuses at a host's turn.

use super::*;
use model::address::FloatingAddress;
use model::cluster::UnlockKey;
use model::reboot::{Forecast, Selection};

impl Site {
    pub(super) fn forecasts(&mut self, nodes: &[&str], if_needed: bool) -> Vec<Forecast> {
        let nodes = nodes.iter().copied().map(NodeId::from).collect();
        let facts = self.facts(&NODES.map(NodeId::from));
        reboots::forecasts(
            &self.s.h.answered(),
            &facts,
            &Selection { nodes, if_needed },
            &mut self.s.h.ids,
        )
    }

    /// The run is refused unless it accepts this pause, which the dry run shows.
    #[track_caller]
    fn pauses(&mut self, node: &str, text: &str) {
        let Forecast {
            pauses, obstacles, ..
        } = self.forecasts(&[node], false).remove(0);
        assert!(
            obstacles.is_empty() && pauses.len() == 1 && pauses[0].contains(text),
            "{pauses:?} {obstacles:?}"
        );
        self.begin(node, OPTIONS);
        self.fails(&format!("it needs --accept-pause: {}", pauses[0]));
        self.begin(node, PAUSING);
        self.reach(Step::Done);
        assert_eq!(self.ordered, node);
    }

    #[track_caller]
    pub(super) fn refuses(&mut self, node: &str, text: &str) {
        let obstacles = self.forecasts(&[node], false).remove(0).obstacles;
        assert!(obstacles[0].contains(text), "{obstacles:?}");
        self.begin(node, PAUSING);
        self.fails(text);
        assert_eq!(self.ordered, "");
    }

    fn demote(&mut self, node: &str) {
        self.s.h.write(vec![Change::SetNodeManager {
            id: node.into(),
            manager: None,
        }]);
    }
}

#[test]
fn a_dry_run_lists_what_moves_and_puts_the_primary_last() {
    let mut site = Site::new();
    site.own = "b";
    let lines = site.forecasts(&[], false).into_iter().map(|it| {
        format!(
            "{}: {}",
            it.host.node,
            [it.actions, it.pauses, it.obstacles].concat().join("; ")
        )
    });
    let expected = [
        "c: service web moves its tasks",
        "b: another manager becomes the leader; service web moves its tasks",
        "a: volume data moves to host-b; service db pauses while its volume moves; service web moves its tasks",
    ];
    assert_eq!(Vec::from_iter(lines), expected);
    assert_eq!(site.forecasts(&[], true), []);
    site.host("b").is_needed = true;
    assert_eq!(site.forecasts(&[], true), site.forecasts(&["b"], false));
}

#[test]
fn a_volume_without_a_standby_pauses_its_service() {
    let mut site = Site::new();
    site.s.deploy(db(1));
    site.pauses("a", "service db stops, because volume data has no standby");
    assert_eq!(site.s.h.placements(&site.s.db), "a:1");
}

#[test]
fn a_service_that_fits_nowhere_else_pauses_unless_it_has_other_tasks() {
    let mut site = Site::new();
    let spread = changed(&replicated("spread", 3), |task| {
        task.placement.get_or_insert_default().max_replicas = 1
    });
    let spread = site.s.h.start(spread);
    assert_eq!(
        site.forecasts(&["b"], false)[0].actions[1],
        "service spread runs with fewer tasks"
    );
    site.s.h.start(on(&replicated("tied", 1), "c"));
    site.pauses("c", "service tied stops, because no other node runs it");
    site.begin("b", OPTIONS);
    site.reach(Step::Done);
    assert_eq!(site.s.h.placements(&spread), "a:1 b:1 c:1");
}

#[test]
fn a_service_that_arrives_after_the_check_is_not_stopped() {
    let late = on(&replicated("late", 1), "c");
    for spec in [mounting(&late, "files", false), late] {
        let mut site = Site::new();
        site.begin("c", OPTIONS);
        site.reach(Step::Moving);
        let id = site.s.h.start(spec);
        let tasks = site.s.h.running(&id);
        site.fails("service late stops");
        assert_eq!(site.s.h.running(&id), tasks);
    }
}

#[test]
fn autolock_pauses_a_manager_that_cannot_unlock_itself() {
    let mut site = Site::new();
    let cluster = site.s.h.store.cluster().unwrap().clone();
    let spec = ClusterSpec {
        unlock_key: Some(UnlockKey("key".into())),
        ..cluster.spec.clone()
    };
    site.s.h.write(vec![Change::UpdateCluster {
        if_version: cluster.meta.version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    site.host("c").unlocks_itself = true;
    assert!(site.forecasts(&["c"], false)[0].pauses.is_empty());
    site.pauses("b", "autolock");
}

#[test]
fn one_of_two_managers_pauses_the_swarm() {
    let mut site = Site::new();
    site.demote("a");
    assert!(site.forecasts(&["a"], false)[0].pauses.is_empty());
    site.pauses("c", "no quorum");
    assert_eq!(site.own, "c");
}

#[test]
fn an_address_that_no_other_node_may_hold_pauses() {
    let mut site = Site::new();
    for (ip, constraints) in [
        ("192.0.2.1/24", vec![]),
        ("192.0.2.2/24", vec!["node.id==b".into()]),
    ] {
        let (mut address, h) = (FloatingAddress::default(), &mut site.s.h);
        (address.spec.address, address.spec.constraints) = (ip.parse().unwrap(), constraints);
        h.write(crate::addresses::moved(
            &h.store,
            &address,
            Some("b".into()),
            "",
            h.now,
        ));
    }
    site.host("b").has_address = true;
    assert_eq!(
        site.forecasts(&["b"], false)[0].actions[0],
        "address 192.0.2.1 moves"
    );
    site.pauses("b", "no other node can hold address 192.0.2.2");
}

#[test]
fn no_flag_overrides_a_host_that_does_not_allow_reboots() {
    let mut site = Site::new();
    site.host("b").is_allowed = false;
    site.refuses("b", "has no reboot-command");
    site.host("a").boot_id.clear();
    site.refuses("a", "boot_id");
}

#[test]
fn a_second_host_goes_away_only_if_the_first_is_a_drained_worker() {
    let mut site = Site::new();
    site.own = "a";
    site.demote("c");
    site.s.lose("c", 10);
    site.refuses("b", "host-c is not ready");
    site.s.h.set_availability("c", Availability::Drain);
    assert_eq!(site.forecasts(&[], false).len(), 2);
    site.begin("b", PAUSING);
    site.reach(Step::Done);
}

#[test]
fn without_claims_no_task_is_parted_from_its_volume() {
    let mut site = Site::new();
    site.s.deploy(db(1));
    site.s.h.set_volume_claims(false).unwrap();
    let obstacles = site.forecasts(&["a"], false).remove(0).obstacles;
    assert!(obstacles[0].starts_with("service db would start elsewhere with an empty volume"));
}

#[test]
fn a_volume_that_its_standby_cannot_take_is_refused() {
    let mut site = Site::new();
    site.s
        .h
        .start(on(&mounting(&replicated("reader", 1), "data", true), "a"));
    site.pass(5);
    site.refuses("a", "volume data cannot move to host-b");
}

#[test]
fn an_update_is_awaited_and_one_that_has_paused_is_refused() {
    let mut site = Site::new();
    site.s
        .h
        .update(
            &site.web,
            changed(&replicated("web", 3), |task| task.force_update = 1),
        )
        .unwrap();
    site.begin("b", OPTIONS);
    site.pass(1);
    assert_eq!(site.run().reason, "service web is being updated");
    site.ask(RebootWrite::Cancel);
    site.pass(30);
    site.s
        .h
        .agents
        .values_mut()
        .for_each(|agent| agent.missing_image = Some("gone"));
    site.s
        .h
        .update(
            &site.web,
            changed(&replicated("web", 3), |task| {
                task.container.image = "gone".into()
            }),
        )
        .unwrap();
    site.pass(10);
    site.refuses("b", "the tasks of service web cannot be replaced");
}

#[test]
fn no_task_is_parted_from_the_files_of_a_bind_mount() {
    let mut site = Site::new();
    let files = site.s.h.start(changed(
        &mounting(&replicated("files", 1), "/srv/db", false),
        |task| {
            task.container.mounts[0].kind = model::container::MountKind::Bind(None);
        },
    ));
    let node = site.s.h.spread(&files).into_keys().next().unwrap();
    site.refuses(
        &node,
        "service files would leave its files in /srv/db behind",
    );
}

#[test]
fn a_paused_node_and_a_manager_that_may_yet_reboot_rule_it_out() {
    let mut site = Site::new();
    site.s.h.set_availability("c", Availability::Pause);
    site.refuses("c", "it is paused");
    site.host("c").obeyed = "earlier".into();
    let obstacles = site.forecasts(&["b"], false).remove(0).obstacles;
    assert!(
        obstacles[0].ends_with("restart its daemon"),
        "{obstacles:?}"
    );
    site.refuses("b", "host-c has yet to complete an earlier reboot");
}

#[test]
fn writers_that_wait_for_their_only_standby_are_a_pause() {
    for (copies, expected) in [(1, 2), (2, 0)] {
        let mut site = Site::new();
        site.s.has_server = true;
        site.s.deploy(labelled(
            db(1),
            &format!("sync=commit,alone=wait,copies={copies}"),
        ));
        let pauses = site
            .forecasts(&[], false)
            .into_iter()
            .flat_map(|it| it.pauses);
        assert_eq!(
            pauses.filter(|it| it.contains("alone=wait")).count(),
            expected
        );
    }
}

#[test]
fn a_disposable_stack_refuses_no_reboot() {
    use crate::tests::users;
    use model::actor::{Grant, STACK_LABEL};
    let mut site = Site::new();
    let h = &mut site.s.h;
    let in_stack = |mut spec: ServiceSpec| {
        spec.labels.insert(STACK_LABEL.into(), "pr-1".into());
        spec
    };
    let db = crate::tests::claims::mounting(&replicated("pr-1_db", 1), "pr-1_data", false);
    h.start(in_stack(on(&db, "c")));
    let web = in_stack(replicated("pr-1_web", 3));
    let id = h.start(web.clone());
    for agent in h.agents.values_mut() {
        agent.missing_image = Some("bad");
    }
    let broken = changed(&web, |task| task.container.image = "bad".into());
    h.update(&id, broken).unwrap();
    site.pass(30);
    let refusals = |site: &mut Site| {
        let all = site.forecasts(&[], false).into_iter();
        let texts = all.flat_map(|it| [it.pauses, it.obstacles].concat());
        Vec::from_iter(texts).join("; ")
    };
    let before = refusals(&mut site);
    assert!(
        before.contains("pr-1_web") && before.contains("pr-1_db"),
        "{before}"
    );
    let grant = Grant {
        disposable: true,
        ..users::deployer(&["pr-*"], &[])
    };
    let mut write = users::create("previews", grant, "ca");
    if let Write::User(it) = &mut write {
        it.confirmed.push("pr-1".into());
    }
    site.s.h.execute(write).unwrap();
    assert_eq!(refusals(&mut site), "");
    site.begin("c", OPTIONS);
    site.reach(Step::Done);
    assert_eq!(site.ordered, "c");
}
