//! The volumes that a protected deploy adds, and that one without protection must not drop.

use super::story::{file, run};
use super::swarm::Swarm;

#[test]
fn the_protection_ends_once_the_file_has_the_volumes_that_it_has_added() {
    for (story, is_refused) in [
        ("db /d > plain db named:/d", true),
        ("db /d > plain db kept:/e", true),
        ("db /d > plain db kept:/d", false),
        ("db ./x:/d; web > plain db x:/d; web", false),
        ("db named:/d > plain db other:/d", false),
        ("plain db kept:/d > plain db named:/d", false),
    ] {
        let lost = run(story)
            .1
            .err()
            .map(|it| it.contains("would lose volume app_db.at.d"));
        assert_eq!(lost, is_refused.then_some(true), "{story}");
    }
}

#[test]
fn a_first_deploy_without_protection_leaves_no_added_volume_behind() {
    for (volume, services, is_refused) in [
        ("app_dir.x", "db ./x:/d", true),
        ("app_db.at.d", "db /d", true),
        ("app_db.at.d", "db kept:/d", false),
        ("app_named", "db other:/d", false),
    ] {
        let mut swarm = Swarm::with(&[]);
        swarm.facts.swarm.volumes = vec![volume.into()];
        let outcome = swarm.deploy(&file(services), "");
        assert_eq!(outcome.is_err(), is_refused, "{services}: {outcome:?}");
    }
}

#[test]
fn only_the_writable_anonymous_volumes_of_a_single_task_get_names() {
    let with = |keys: &str| format!("db: {{image: i, {keys}}}");
    let disposable = with("volumes: [/d], deploy: {labels: {starling.mounts.disposable: /d}}");
    for (story, warns) in [
        (with("volumes: [{type: tmpfs, target: /d}]"), false),
        (
            with("volumes: [{type: volume, target: /d, read_only: true}]"),
            false,
        ),
        (with("volumes: [/d], deploy: {mode: replicated-job}"), false),
        (format!("db /d > {disposable}"), false),
        (disposable, false),
        ("declare /image > db* /d".into(), true),
    ] {
        let (swarm, outcome) = run(&story);
        assert_eq!(outcome, Ok(()), "{story}");
        assert_eq!(swarm.mounts("db"), ["/d "], "{story}");
        assert_eq!(
            swarm.label("db", "stack.accepted") == "anonymous-volumes",
            warns,
            "{story}"
        );
    }
}

#[test]
fn an_anonymous_volume_stays_while_its_image_cannot_be_read() {
    // The name of its volume does not tell this path.
    let (mut swarm, _) = run("declare /my.data > db");
    let mounts = swarm.mounts("db");
    swarm.reads_images = false;
    swarm.deploy(&file("db"), "").unwrap();
    assert_eq!((mounts.len(), swarm.mounts("db")), (1, mounts));
}

#[test]
fn a_row_names_each_replaced_volume_once() {
    let story = "a named:/d; b named:/d > fill dir.x > a ./x:/d; b ./x:/d";
    for (story, count) in [(story, 1), ("db ./x:/d > db ./x:/d", 0)] {
        let said = run(story).0.said;
        assert_eq!(said.matches("; replaces ").count(), count, "{said}");
    }
}

#[test]
fn a_step_gets_the_volumes_of_its_own_service_only() {
    let (swarm, _) = run("db: {image: i, volumes: [/d], pre_start: [{command: a}]}; web kept:/d");
    assert_eq!(swarm.mounts("db-pre-start-1"), ["/d app_db.at.d"]);
}
