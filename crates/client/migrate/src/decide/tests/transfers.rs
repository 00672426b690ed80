//! Which volumes are copied, from which host, and whether they are claimed.

use super::*;
use api_types::mount::Mount;

impl Swarms {
    fn but(mut self, change: impl FnOnce(&mut Swarms)) -> Swarms {
        change(&mut self);
        self
    }

    /// The mount of the service that was added last.
    fn mount(&mut self) -> &mut Mount {
        let task = &mut self.source.services.last_mut().unwrap().spec.task_template;
        &mut task.container_spec.as_mut().unwrap().mounts[0]
    }

    /// The first container on `w1`.
    fn reader(&mut self) -> &mut Container {
        &mut self.source.hosts[1].with_volumes[0]
    }

    fn with_options(self, options: Value) -> Swarms {
        self.but(|it| it.mount().volume_options = of(options))
    }

    /// Adds a volume on `w1`, with a container that belongs to no task.
    fn with_volume(mut self, name: &str, is_running: bool) -> Swarms {
        let (host, volume) = (
            &mut self.source.hosts[1],
            json!({"Name": name, "Driver": "local"}),
        );
        host.volumes.push(of(volume));
        host.with_volumes.push(container("tool", name, is_running));
        self
    }

    /// A user has deployed the first service in Starling.
    fn deployed(self) -> Swarms {
        self.but(|it| it.target.services.push(it.source.services[0].clone()))
    }

    /// No `--from` names `w1`.
    fn without_w1(self) -> Swarms {
        self.but(|it| it.source.hosts.truncate(1))
    }

    /// Expects these transfers, and no finding.
    #[track_caller]
    fn copies(&self, expected: &[&str]) {
        let (transfers, report) = self.volumes();
        assert_eq!(transfers, expected, "{}", report.text());
        assert_eq!(report.text(), "");
    }

    /// Expects these transfers, and only notes, which have these words.
    #[track_caller]
    fn notes(&self, expected: &[&str], words: &str) {
        let (transfers, report) = self.volumes();
        let text = report.text();
        assert_eq!(transfers, expected, "{text}");
        assert_eq!(report.count(Level::Error) + report.count(Level::Wait), 0);
        assert!(text.contains(words), "{text}");
    }
}

const CLAIMED: &[&str] = &["data s-w1 claimed"];

/// The service `web` with a stopped task on each of these hosts.
fn web(replicas: u64, hosts: &[usize]) -> Swarms {
    let swarms = swarms().with_service("web", replicas, "data");
    hosts.iter().zip(1..).fold(swarms, |swarms, (host, slot)| {
        swarms.with_task(("web", slot), *host, "data", "shutdown")
    })
}

fn make_share(swarms: &mut Swarms) {
    swarms.source.hosts[1].volumes[0].options = of(json!({"device": ":/export"}));
}

fn unclaimed() -> Value {
    json!({"Labels": {"starling.claim": "false"}})
}

#[test]
fn a_service_uses_the_named_volumes_of_all_its_slots_or_nodes() {
    let cases: [(_, _, &[&str]); 4] = [
        ("volume", "v{{.Task.Slot}}", &["v1", "v2"]),
        ("volume", "v-{{.Node.Hostname}}", &["v-m1", "v-w1"]),
        ("volume", "", &[]),
        ("bind", "/srv", &[]),
    ];
    for (kind, source, names) in cases {
        let swarms = swarms().with_service("web", 2, source);
        let (swarms, mut report) = (
            swarms.but(|it| it.mount().kind = kind.into()),
            Report::default(),
        );
        let migrants = services::translate(&swarms, &[], &mut report).unwrap();
        let users = volumes::users(&swarms, &migrants, &mut report);
        assert_eq!(Vec::from_iter(users.keys()), names);
    }
}

#[test]
fn a_service_whose_volume_would_get_another_name_is_held_back() {
    let named = |source| swarms().with_service("db", 1, source);
    let by_host = || named("v-{{.Node.Hostname}}");
    let renamed = by_host().but(|it| it.renames.push(("w1".into(), "new".into())));
    for swarms in [named("{{.Node.ID}}"), named("{{.Service.ID}}"), renamed] {
        swarms.refuses_volume(Level::Error, "an ID or hostname that changes");
    }
    by_host().copies(&[]);
    named("{{.Node.ID}}").deployed().copies(&[]);
}

#[test]
fn a_volume_of_each_host_gets_no_claim_and_a_note_if_some_hosts_lack_it() {
    let note = "only tasks on w1 find its files";
    web(2, &[1]).notes(&["data s-w1"], note);
    (web(1, &[1]).with_options(unclaimed())).notes(&["data s-w1"], note);
    let by_host = swarms().with_service("db", 1, "v-{{.Node.Hostname}}");
    (by_host.with_task(("db", 1), 1, "v-w1", "shutdown")).notes(&["v-w1 s-w1"], note);
    web(2, &[0, 1]).copies(&["data s-m1", "data s-w1"]);
    let plugin = web(2, &[1]).but(|it| it.source.hosts[1].volumes[0].driver = "rexray".into());
    assert!(!plugin.volumes().1.text().contains(note));
}

#[test]
fn a_volume_that_no_service_uses_is_copied_if_it_can_be_and_holds_nothing_back() {
    let unused = |is_running| swarms().with_volume("idle", is_running);
    unused(false).copies(&["idle s-w1"]);
    unused(true).notes(&[], "container tool can write");
    unused(false).but(make_share).notes(&[], "is not created");
}

#[test]
fn only_the_volumes_of_the_named_services_are_copied() {
    let swarms = database("shutdown").with_service("web", 1, "files");
    let swarms = swarms.with_task(("web", 1), 1, "files", "shutdown");
    let swarms = swarms.with_volume("idle", false);
    assert_eq!(swarms.volumes_of(&["db".into()]).0, CLAIMED);
    swarms.copies(&["data s-w1 claimed", "files s-w1 claimed", "idle s-w1"]);
}

#[test]
fn an_anonymous_volume_is_copied_only_if_a_service_names_it() {
    let (random, chosen) = ("a".repeat(64), "z".repeat(64));
    let mounted = |state: &str, volume: &str| {
        let swarms = swarms()
            .with_service("db", 1, "")
            .with_volume(&random, false);
        swarms.but(|it| {
            it.source.hosts[1].containers.push(of(json!({
                "State": state,
                "Labels": {"com.docker.swarm.service.name": "db"},
                "Mounts": [{"Name": volume, "Destination": "/cache"}],
            })));
        })
    };
    let in_use = mounted("running", &random);
    in_use.notes(&[], "db: its anonymous volume at /cache is not copied");
    assert_eq!(in_use.volumes_of(&["db".into()]).1.text(), "");
    mounted("exited", &random).copies(&[]);
    mounted("running", "other").copies(&[]);
    let named = mounted("exited", &random).but(|it| it.mount().source.clone_from(&random));
    named.copies(&[&format!("{random} s-w1 claimed")]);
    (swarms().with_volume(&chosen, false)).copies(&[&format!("{chosen} s-w1")]);
}

#[test]
fn a_volume_that_its_mount_describes_is_left_out_unless_its_files_are_on_the_disk() {
    let described = |driver| database("shutdown").with_options(json!({"DriverConfig": driver}));
    let share = described(json!({"Options": {"device": ":/export"}}));
    share.but(make_share).copies(&[]);
    let plugin = described(json!({"Name": "rexray"}));
    (plugin.but(|it| it.source.hosts[1].volumes[0].driver = "rexray".into())).copies(&[]);
    described(json!({"Options": {"size": "1g"}})).copies(CLAIMED);
    let by_hand = described(json!({"Name": "local"})).but(make_share);
    by_hand.copies(&["data s-m1", "data s-w1"]);
    (by_hand.but(|it| it.target.nodes[0].status.state = "down".into())).copies(&["data s-w1"]);
}

#[test]
fn a_share_beside_an_older_local_volume_is_neither_read_nor_claimed() {
    let swarms = database("running").with_task(("db", 1), 0, "data", "shutdown");
    (swarms.but(make_share)).notes(&["data s-w1"], "the one on m1 is not copied");
}

#[test]
fn the_volume_of_the_writer_is_claimed_and_that_of_a_reader_only_without_one() {
    let reading = |swarms: Swarms, replicas| {
        let swarms = swarms.with_service("web", replicas, "data");
        let swarms = swarms.with_task(("web", 1), 0, "data", "shutdown");
        swarms.but(|it| it.mount().read_only = true)
    };
    let stale = "is not copied, because its service last ran on another host";
    reading(database("shutdown"), 1).notes(CLAIMED, stale);
    reading(database("shutdown"), 2).copies(&["data s-m1", "data s-w1 claimed"]);
    let alone = reading(swarms(), 1).with_task(("web", 1), 1, "data", "shutdown");
    alone.notes(&["data s-m1 claimed"], stale);
}

#[test]
fn each_host_that_may_have_the_current_files_must_be_read() {
    let scaled_to_zero = web(0, &[0]).with_options(unclaimed());
    let without_tasks = web(1, &[0]).but(|it| it.source.tasks.clear());
    for swarms in [web(2, &[0, 1]), scaled_to_zero, without_tasks] {
        (swarms.without_w1()).refuses_volume(Level::Error, "on w1: add a --from");
    }
    (web(2, &[0]).without_w1()).notes(&["data s-m1"], "no claim");
    web(1, &[0, 1]).without_w1().copies(&["data s-m1 claimed"]);
    let has_left = web(2, &[0, 1]).but(|it| it.source.nodes.truncate(1));
    has_left.without_w1().copies(&["data s-m1"]);
}

#[test]
fn two_hosts_with_one_node_hold_back_only_the_volumes_that_both_have() {
    let swarms = web(2, &[0, 1]).with_volume("cache", false);
    let swarms = swarms.but(|it| it.renames.push(("w1".into(), "m1".into())));
    assert_eq!(swarms.volumes().0, ["cache s-m1"]);
}

#[test]
fn only_a_writer_of_the_volume_delays_its_copy() {
    let reading = || {
        let swarms = database("running").but(|it| it.mount().read_only = true);
        swarms.but(|it| it.reader().mounts[0].rw = false)
    };
    reading().copies(CLAIMED);
    reading().deployed().copies(&["data s-w1 claimed kept"]);
    let beside = |tool| database("shutdown").but(|it| it.source.hosts[1].with_volumes.push(tool));
    beside(container("tool", "other", true)).copies(CLAIMED);
    let mut tool = container("tool", "data", true);
    tool.mounts[0].kind = "image".into();
    beside(tool).copies(CLAIMED);
    let restarting =
        database("shutdown").but(|it| it.reader().state = of(json!({"Restarting": true})));
    restarting.refuses_volume(Level::Wait, "container c0 can write");
    let shared = database("shutdown")
        .deployed()
        .with_service("web", 1, "data");
    (shared.with_task(("web", 1), 1, "data", "running"))
        .refuses_volume(Level::Wait, "service web can write");
}

#[test]
fn a_claim_keeps_only_the_volume_of_a_users_service_from_being_compared() {
    let claimed = |volume: &str| {
        let claim = of(json!({"Volume": volume, "Service": "db"}));
        database("shutdown").but(|it| it.target.claims.push(claim))
    };
    claimed("data").copies(CLAIMED);
    claimed("logs")
        .deployed()
        .copies(&["data s-w1 claimed kept"]);
}

#[test]
fn a_volume_is_read_through_a_container_that_shows_all_of_it_and_nothing_else() {
    let asking = |mount: Value| {
        database("shutdown").but(|it| it.reader().host_config = of(json!({"Mounts": [mount]})))
    };
    let with_file = |kind: &str, task: &str| {
        database("shutdown").but(|it| {
            it.reader().config = of(json!({"Labels": {nodes::TASK_LABEL: task}}));
            let spec = json!({"ContainerSpec": {kind: [{"File": {"Name": "/data/key"}}]}});
            (it.source.tasks[0].id, it.source.tasks[0].spec) = ("task".into(), of(spec));
        })
    };
    let in_state = |state| database("shutdown").but(|it| it.reader().state = of(state));
    let sibling = of(json!({"Destination": "/database"}));
    for swarms in [
        asking(json!({"Source": "data"})),
        asking(json!({"Source": "data", "VolumeOptions": {"NoCopy": true}})),
        asking(json!({"Source": "other", "VolumeOptions": {"Subpath": "a"}})),
        with_file("Secrets", "other"),
        database("shutdown").but(|it| it.reader().mounts.push(sibling)),
    ] {
        swarms.copies(CLAIMED);
    }
    for swarms in [
        with_file("Secrets", "task"),
        with_file("Configs", "task"),
        in_state(json!({"Dead": true})),
        in_state(json!({"Status": "removing"})),
    ] {
        swarms.refuses_volume(Level::Error, "docker create -v data:");
    }
}
