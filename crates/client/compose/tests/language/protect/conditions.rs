//! What a first deploy asks about instead of warning.

use super::{ROUNDS, SYNC, Swarm, has, service};

#[test]
fn an_image_that_cannot_be_read_is_refused_unless_it_runs_or_is_accepted() {
    let mut swarm = Swarm::with(&[]);
    swarm.deploy("db: {image: old}", "--protect").unwrap();
    swarm.reads_images = false;
    swarm.deploy("db: {image: old}", "").unwrap();
    assert_eq!(swarm.label("db", "stack.accepted"), "");
    let refusal = swarm.deploy("db: {image: new}", "").unwrap_err();
    has(&refusal, "`--accept db:unread-image`");
    for flags in ["--accept=db:unread-image", ""] {
        swarm.deploy("db: {image: new}", flags).unwrap();
        assert_eq!(swarm.label("db", "stack.accepted"), "unread-image");
    }
    swarm.reads_images = true;
    swarm.deploy("db: {image: new}", "").unwrap();
    assert_eq!(swarm.label("db", "stack.accepted"), "");
}

#[test]
fn each_lasting_condition_is_asked_about_once() {
    for (file, name) in [
        (
            "db: {image: i, scale: 2, volumes: [/rows]}".into(),
            "anonymous-volumes",
        ),
        (service("db", "mislabelled:/files"), "host-directory"),
    ] {
        let mut swarm = Swarm::with(&[]);
        has(&swarm.deploy(&file, "--protect").unwrap_err(), name);
        (swarm.deploy(&file, &format!("--protect --accept=db:{name}"))).unwrap();
        // As 0.7.0 has deployed it.
        let labels = &mut swarm.facts.deployed[0].spec.labels;
        labels.remove("starling.stack.accepted").unwrap();
        swarm.deploy(&file, "").unwrap();
        assert_eq!(swarm.label("db", "stack.accepted"), name);
    }
}

#[test]
fn only_a_user_chooses_rounds() {
    let (mut swarm, db) = (Swarm::with(&[]), service("db", "named:/d"));
    let mut closed = Swarm::with(&[]);
    closed.facts.swarm.round_trip = 40_000_000;
    closed.deploy(&db, "--protect").unwrap();
    assert_eq!(closed.label("db", "standby"), SYNC);
    (swarm.facts.swarm.round_trip, swarm.open_exit) = (12_000_000, "db has privileges");
    let refusal = swarm.deploy(&db, "--protect").unwrap_err();
    has(&refusal, "12 ms apart: with `--protect=sync`");
    has(&refusal, "because db has privileges");
    swarm.deploy("db: {image: i}", "--protect").unwrap();
    has(&swarm.deploy(&db, "").unwrap_err(), "`--protect=rounds`");
    swarm.deploy(&db, "--protect=rounds").unwrap();
    // As 0.7.0 has deployed it.
    let labels = &mut swarm.facts.deployed[0].spec.labels;
    labels.insert("starling.stack.protect".into(), "true".into());
    for (millis, standby) in [(12, ROUNDS), (7, ROUNDS), (1, SYNC)] {
        swarm.facts.swarm.round_trip = millis * 1_000_000;
        swarm.deploy(&db, "").unwrap();
        assert_eq!(swarm.label("db", "standby"), standby, "{millis} ms");
    }
    let mut swarm = Swarm::with(&[]);
    swarm.facts.remaps_users = true;
    has(&swarm.deploy(&db, "--protect").unwrap_err(), "userns-remap");
}

#[test]
fn a_first_deploy_never_ignores_the_override_file_unasked() {
    let files = ["compose.override.yaml=services: {db: {volumes: [/rows]}}"];
    let (mut swarm, db) = (Swarm::with(&files), "db: {image: i}");
    let refusal = swarm.deploy(db, "--protect").unwrap_err();
    has(&refusal, "`-c compose.yaml -c compose.override.yaml`");
    has(&refusal, "`-c compose.yaml`");
    has(&refusal, "Compose reads ./compose.override.yaml");
    swarm.deploy(db, "--protect -c=compose.yaml").unwrap();
    swarm.deploy(db, "").unwrap();
}

#[test]
fn a_running_stack_is_asked_about_the_override_file_only_without_a_record_and_if_data_would_go() {
    let files = ["compose.override.yaml={}"];
    let db = service("db", "named:/d");
    for (has_record, next, is_asked) in [
        (false, "db: {image: i}", true),
        (false, &db, false),
        (true, "db: {image: i}", false),
    ] {
        let mut swarm = Swarm::with(&[]);
        swarm.deploy(&db, "--protect").unwrap();
        swarm.check_out(&files);
        swarm.facts.swarm.record.take_if(|_| !has_record);
        let refusal = swarm.deploy(next, "").err();
        assert_eq!(refusal.is_some(), is_asked, "{next}: {refusal:?}");
        if let Some(refusal) = refusal {
            has(&refusal, "would not have all of its volumes");
            assert!(!refusal.contains("do without it"), "{refusal}");
        }
    }
}

#[test]
fn anonymous_volumes_in_each_task_need_no_consent_only_where_the_tasks_have_them() {
    let db = |image, scale, volumes| {
        format!("db: {{image: {image}, scale: {scale}, volumes: [{volumes}]}}")
    };
    // What runs, what is deployed, whether the image declares /rows, and whether the deploy asks.
    for (old, new, is_declared, is_asked) in [
        (db("i", 2, "/other"), db("i", 2, "/rows"), false, true),
        (db("i", 2, "named:/rows"), db("i", 2, "/rows"), false, true),
        (db("i", 2, ""), db("i", 2, ""), true, false),
        (db("i", 2, ""), db("next", 2, ""), true, true),
        (db("i", 1, ""), db("i", 2, ""), true, true),
    ] {
        let mut swarm = Swarm::with(&[]);
        (swarm.deploy(&old, "--protect --accept=db:anonymous-volumes")).unwrap();
        swarm.drop_label("stack.accepted");
        swarm.declared.extend(is_declared.then(|| "/rows".into()));
        let refusal = swarm.deploy(&new, "").err().unwrap_or_default();
        let asks = refusal.contains("db:anonymous-volumes");
        assert_eq!(asks, is_asked, "{old} > {new}: {refusal}");
    }
}

#[test]
fn a_file_that_git_does_not_track_is_uploaded_only_on_request() {
    let mut swarm = Swarm::with(&["index=1", "?passphrase.txt=hunter2", "?empty/"]);
    let web = service("web", "'.:/www:ro'");
    let refusal = swarm.deploy(&web, "--protect").unwrap_err();
    has(&refusal, "Git does not track ./passphrase.txt, which");
    for flags in ["--protect --omit=./passphrase.txt", ""] {
        swarm.deploy(&web, flags).unwrap();
        assert!(!swarm.mounts("web")[0].contains("hunter2"));
    }
}

#[test]
fn usual_files_never_become_directories_and_only_real_fields_are_templates() {
    for name in ["htpasswd", "authorized_keys"] {
        let web = service("web", &format!("/srv/{name}:/etc/x"));
        let refusal = Swarm::with(&[]).deploy(&web, "--protect --absolute-volumes");
        has(&refusal.unwrap_err(), "--upload");
    }
    let mut swarm = Swarm::with(&[]);
    let web = "web: {image: i, environment: ['A={{ .Node.js }}', 'B={{.Node.ID}}']}";
    swarm.deploy(web, "--protect").unwrap();
    let container = swarm.spec("web").task_template.container_spec.as_ref();
    let expected = [r#"A={{"{{"}} .Node.js }}"#, "B={{.Node.ID}}"];
    assert_eq!(container.unwrap().env, expected);
}

#[test]
fn a_first_deploy_names_the_services_that_profiles_leave_out() {
    let mut swarm = Swarm::with(&[]);
    let file = "web: {image: i}, nightly: {image: i, profiles: [jobs]}";
    swarm.deploy(file, "--protect").unwrap();
    has(&swarm.said, "Profiles leave out nightly");
}
