//! Later deploys of a protected stack: its data.

use api_types::stack_record::StackVolumes;

use super::has;
use super::story::file;
use super::swarm::Swarm;

fn deployed(services: &str) -> Swarm {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy(&file(services), "--protect").unwrap();
    swarm
}

#[test]
fn data_is_carried_to_the_volume_that_takes_its_place() {
    for (before, after, export, volume) in [
        ("db named:/d", "db other:/d", "app_named", "app_other"),
        ("db named:/d", "pg other:/e", "app_named", "app_other"),
        ("db /d", "db /e", "app_db.at.d", "app_db.at.e"),
        ("web /d", "web; db /d", "app_web.at.d", "app_db.at.d"),
        ("db /d", "pg /d", "app_db.at.d", "app_pg.at.d"),
        ("db named:/d", "db /d", "app_named", "app_db.at.d"),
        (
            "db named:/d/x",
            "db named:/d /d/x",
            "app_named",
            "app_db.at.d.x",
        ),
        (
            "db ./x:/x ./x/a:/d",
            "db ./x:/x other:/d",
            "--path a app_dir.x",
            "app_other",
        ),
        (
            "db ./pg:/pg/data",
            "db named:/pg",
            "--prefix data app_dir.pg",
            "app_named",
        ),
        (
            "db ./all:/d",
            "db named:/d/rows",
            "--path rows app_dir.all",
            "app_named",
        ),
        (
            "db named:/d",
            "db named:/d other:/d/up",
            "--path up app_named",
            "app_other",
        ),
        (
            "a named:/d; b named:/d",
            "a named:/d; b other:/d",
            "app_named",
            "app_other",
        ),
        (
            "db named:/d",
            "db ./x/y:/d; b ./x:/e",
            "--prefix y app_named",
            "app_dir.x",
        ),
    ] {
        let mut swarm = deployed(before);
        let refusal = swarm.deploy(&file(after), "").unwrap_err();
        let import = "starling volume import --label com.docker.stack.namespace=app";
        has(
            &refusal,
            &format!("`starling volume export {export} | {import} {volume}`"),
        );
        has(&refusal, "`starling service stop app_");
        assert_eq!(refusal.lines().count(), 1, "{refusal}");
        let accept = refusal
            .rsplit("`--accept ")
            .next()
            .unwrap()
            .trim_end_matches('`');
        deployed(before)
            .deploy(&file(after), &format!("--accept={accept}"))
            .unwrap();
        swarm.facts.swarm.volumes = vec![volume.into()];
        swarm.deploy(&file(after), "").unwrap();
    }
}

#[test]
fn data_is_carried_into_a_directory_of_a_volume() {
    let mut swarm = deployed("db named:/d; web ./x:/e");
    swarm.facts.swarm.volumes = vec!["app_dir.x".into(), "app_named".into()];
    let after = file("db ./x/pg:/d; web ./x:/e");
    has(
        &swarm.deploy(&after, "").unwrap_err(),
        "run `starling service stop app_db` and `starling volume export app_named | starling volume import --path pg app_dir.x`, and confirm that with `--accept ./x/pg`",
    );
    swarm.deploy(&after, "--accept=./x/pg").unwrap();

    let refusal = deployed("db named:/d/a other:/d/b").deploy(&file("db ./x:/d"), "");
    has(
        &refusal.unwrap_err(),
        "export --prefix a app_named | starling volume import --label com.docker.stack.namespace=app app_dir.x` and `starling volume export app_other | starling volume import --path b app_dir.x`",
    );
}

#[test]
fn what_a_commit_plainly_changes_or_removes_is_not_a_loss() {
    for (before, after) in [
        ("db named:/d", "pg named:/d"),
        ("db named:/d", "db named:/e"),
        ("db named:/d", "db named:/d other:/e"),
        ("db named:/d", "db named:/e other:/d"),
        ("db named:/d other:/e", "db named:/e other:/d"),
        ("db named:/d; cache other:/d", "db named:/d"),
        ("db named:/d other:/e", "db named:/d"),
        ("db ./x:/d", "db ./x:/d ./x/y:/d/y"),
        ("a ./x/a:/d/a; b ./x:/d", "a ./x:/d; b ./x:/d; c other:/e"),
        ("db ./x:/d", "a ./x/a:/d; b ./x/b:/d"),
        ("a named:/d; b named:/d", "a named:/d; c other:/d"),
    ] {
        let outcome = deployed(before).deploy(&file(after), "");
        assert_eq!(outcome, Ok(()), "{before} -> {after}");
    }
    // A volume that an earlier commit has removed is not missed by a later one.
    let mut swarm = deployed("db named:/d; cache ./x:/d");
    swarm.facts.swarm.volumes = vec!["app_dir.x".into(), "app_named".into()];
    swarm.deploy(&file("db named:/d"), "").unwrap();
    has(&swarm.said, "no longer mount volume app_dir.x");
    swarm.deploy(&file("db named:/d; mail ./y:/d"), "").unwrap();
}

#[test]
fn each_loss_is_accepted_by_itself() {
    let (mut swarm, after) = (
        deployed("a named:/d; b ./x:/d"),
        file("a other:/d; b ./y:/d"),
    );
    assert_eq!(swarm.deploy(&after, "").unwrap_err().lines().count(), 2);
    let refusal = swarm.deploy(&after, "--accept=y").unwrap_err();
    assert!(
        refusal.contains("app_other") && !refusal.contains("app_dir.y"),
        "{refusal}"
    );
}

#[test]
fn a_reverted_rename_does_not_return_to_the_old_data() {
    let mut swarm = deployed("db named:/d");
    swarm.facts.swarm.volumes = vec!["app_named".into(), "app_other".into()];
    for _ in 0..2 {
        swarm.deploy(&file("db other:/d"), "").unwrap();
    }
    let refusal = swarm.deploy(&file("db named:/d"), "").unwrap_err();
    has(&refusal, "out of date");
    has(
        &refusal,
        "app_named --force`, and confirm that with `--accept app_named`",
    );
    // After a start without its data, the cure must not destroy that.
    let mut swarm = deployed("db named:/d");
    swarm.facts.swarm.volumes = vec!["app_named".into()];
    swarm
        .deploy(&file("db other:/d"), "--accept=app_other")
        .unwrap();
    has(
        &swarm.deploy(&file("db named:/d"), "").unwrap_err(),
        "-o app_named.tar",
    );
    swarm
        .deploy(&file("db named:/d"), "--accept=app_named")
        .unwrap();
}

#[test]
fn the_data_of_a_removed_service_or_a_migrated_project_is_missed() {
    let mut swarm = deployed("db named:/d; web");
    swarm.facts.swarm.volumes = vec!["app_named".into()];
    swarm.facts.deployed.retain(|it| it.spec.name == "app_web");
    has(
        &swarm.deploy(&file("db other:/d; web"), "").unwrap_err(),
        "export app_named",
    );

    let more = "compose.override.yaml={services: {db: {volumes: [named:/d]}}}";
    let mut swarm = Swarm::with(&[more]);
    swarm.facts.swarm.data = Some(StackVolumes {
        split: Vec::new(),
        hosts: [("app_named".into(), "m2".into())].into(),
        own: vec!["app_named".into()],
        missing: vec!["outer".into()],
    });
    let refusal = swarm.deploy(&file("db other:/d"), "--protect").unwrap_err();
    has(&refusal, "`-c compose.yaml -c compose.override.yaml`");
    has(&refusal, "app_other --node m2`");
    let both = "--protect -c=compose.yaml -c=compose.override.yaml";
    let refusal = swarm
        .deploy(&file("db other:/d outer:/e"), both)
        .unwrap_err();
    has(&refusal, "`starling volume create outer`");
    swarm.deploy(&file("db other:/d"), both).unwrap();
}

#[test]
fn an_anonymous_volume_that_stays_mounted_is_missed_only_once() {
    let mut swarm = deployed("db /d");
    swarm.facts.swarm.volumes = vec!["app_db.at.d".into(), "app_db.at.e".into()];
    swarm.deploy(&file("db /e"), "").unwrap();
    swarm.deploy(&file("db /e named:/f"), "").unwrap();
    has(
        &swarm.deploy(&file("db /d named:/f"), "").unwrap_err(),
        "out of date",
    );
}

#[test]
fn an_anonymous_volume_is_missed_although_another_one_was_inside_of_it() {
    let mut swarm = deployed("db /d named:/d/b");
    let refusal = swarm.deploy(&file("db /e named:/d/b"), "").unwrap_err();
    has(&refusal, "export app_db.at.d | ");
}

#[test]
fn the_swarm_knows_the_anonymous_volume_of_a_path_that_no_name_can_tell() {
    let volume = compose::stack::protect::anonymous_volume("app", "db", "/.cache");
    let origin = notation::stack_volumes::Origin::Anonymous {
        service: "app_db".into(),
        target: "/.cache".into(),
    };
    let mut swarm = deployed("db /.cache");
    swarm.remove();
    swarm.facts.swarm.volumes.push(volume.clone());
    swarm.facts.origins.insert(volume.clone(), origin);
    swarm.deploy(&file("db"), "").unwrap();
    assert_eq!(swarm.mounts("db"), [format!("/.cache {volume}")]);
}

#[test]
fn an_anonymous_volume_inside_of_a_later_one_moves_with_it() {
    for (moved, service, path) in [("db named:/u", "db", "u"), ("db; pg named:/t", "pg", "t")] {
        let mut swarm = deployed("db /t/data");
        swarm.deploy(&file("db named:/t"), "").unwrap();
        let volume = format!("app_{service}.at.{path}.data");
        let refusal = swarm.deploy(&file(moved), "").unwrap_err();
        has(&refusal, "export app_db.at.t.data | ");
        has(&refusal, &format!(" {volume}`"));
        swarm.facts.swarm.volumes = vec![volume.clone()];
        swarm.deploy(&file(moved), "").unwrap();
        assert!(
            swarm
                .mounts(service)
                .contains(&format!("/{path}/data {volume}"))
        );
    }
}

#[test]
fn an_anonymous_volume_that_stays_or_is_replaced_does_not_move() {
    // A volume that is expected in vain would be taken for the successor of the removed `./x`.
    let before = "db named:/t /t/data ./x:/e";
    deployed(before)
        .deploy(&file("db named:/u /t/data"), "")
        .unwrap();
    let replaced = file("db named:/t other:/t/data; pg named:/u");
    let refusal = deployed(before).deploy(&replaced, "").unwrap_err();
    assert!(!refusal.contains("app_pg.at."), "{refusal}");
}

#[test]
fn replicas_miss_an_anonymous_volume_inside_of_one_that_they_get_but_a_job_does_not() {
    let mut swarm = deployed("db /t/data other:/x");
    swarm.deploy(&file("db named:/t other:/x"), "").unwrap();
    let replicas = file("db other:/x; pg* named:/t");
    has(
        &swarm.deploy(&replicas, "").unwrap_err(),
        "not the data in volume app_db.at.t.data",
    );
    let job = "db other:/x; pg: {image: pg, deploy: {mode: replicated-job}, volumes: [named:/t]}";
    swarm.deploy(&file(job), "").unwrap();
}

#[test]
fn an_anonymous_volume_inside_of_a_later_one_outlasts_a_rename() {
    let mut swarm = deployed("db /t/data");
    swarm.deploy(&file("db named:/t"), "").unwrap();
    let refusal = swarm.deploy(&file("pg other:/t"), "").unwrap_err();
    has(&refusal, " app_pg.at.t.data`");
    let refusal = swarm.deploy(&file("pg named:/t"), "").unwrap_err();
    has(&refusal, "export app_db.at.t.data | ");
    has(&refusal, " app_pg.at.t.data`");
    swarm.facts.swarm.volumes = vec!["app_pg.at.t.data".into()];
    swarm.deploy(&file("pg named:/t"), "").unwrap();
    assert_eq!(
        swarm.mounts("pg"),
        ["/t app_named", "/t/data app_pg.at.t.data"]
    );
}
