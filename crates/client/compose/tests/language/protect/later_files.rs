//! Later deploys of a protected stack: which absent files are missed, and what the plan says.

use super::swarm::Swarm;
use super::{has, service};

const READER: &str = "web: {image: i, volumes: ['./conf:/c:ro']}";
const WRITER: &str = "web: {image: i, volumes: [./conf:/c]}";
const WEB: &str = "web: {image: i}";

fn deployed(files: &[&str], services: &str, flags: &str) -> Swarm {
    let mut swarm = Swarm::with(files);
    swarm.deploy_untracked(services, &format!("--protect {flags}"));
    swarm
}

#[test]
fn a_file_without_content_to_lose_is_not_missed() {
    for (services, before, after, flags) in [
        (READER, "?conf/empty/", "conf/a=1", ""),
        (READER, "?conf/b=", "?conf/b=", ""),
        (READER, "conf/b=2", "conf/b=", ""),
        (READER, "conf/a=1", "conf/.gitkeep-", ""),
        (READER, "conf/b=2", "conf/b-", "--omit=conf/b"),
        (WRITER, "conf/acme.json=", "!conf/acme.json-", ""),
    ] {
        let mut swarm = deployed(&["conf/a=1", before], services, "");
        swarm.check_out(&["conf/a=1", after]);
        assert_eq!(swarm.deploy(services, flags), Ok(()), "{before} {after}");
    }
}

#[test]
fn where_git_was_never_used_a_file_may_go_but_not_its_whole_source() {
    for (after, is_lost) in [(&["conf/a=1"][..], false), (&[], true)] {
        let mut swarm = Swarm::with(&["conf/a=1", "conf/b=2"]);
        swarm.disk.git = None;
        swarm.deploy(READER, "--protect").unwrap();
        swarm.check_out(after);
        swarm.disk.git = None;
        assert_eq!(swarm.deploy(READER, "").is_err(), is_lost);
    }
}

#[test]
fn without_a_record_the_loss_of_all_files_shows() {
    for (services, file, lacks) in [
        (WRITER, "conf/a=1", "lacks ./conf, which"),
        (READER, "?conf/a=1", "lacks ./conf/a, which"),
    ] {
        let mut swarm = deployed(&[file], services, "");
        swarm.facts.swarm.record = None;
        swarm.deploy(services, "").unwrap();
        swarm.facts.swarm.record = None;
        swarm.check_out(&[]);
        has(&swarm.deploy(services, "").unwrap_err(), lacks);
    }
}

#[test]
fn the_files_that_a_record_does_not_list_are_counted_only_without_git() {
    let all = ["?conf/empty/", "conf/a=1", "conf/b=2"];
    for (files, has_git, is_lost) in [(3, false, false), (2, false, true), (2, true, false)] {
        let mut swarm = deployed(&all, READER, "");
        let upload = &mut swarm.facts.swarm.record.as_mut().unwrap().uploads[0];
        upload.files.retain(|it| it.path != "b");
        (upload.unlisted, upload.is_partial) = (1, true);
        swarm.check_out(&all[..files]);
        swarm.disk.git.take_if(|_| !has_git);
        let outcome = swarm.deploy(READER, "");
        assert_eq!(outcome.is_err(), is_lost, "{files} {has_git}: {outcome:?}");
    }
}

#[test]
fn an_unfetched_submodule_stands_for_its_files() {
    let mut swarm = deployed(&["conf/a=1", "conf/sub/b=2"], READER, "");
    swarm.check_out(&["conf/a=1"]);
    let git = swarm.disk.git.as_mut().unwrap();
    git.unfetched.insert("/ann/app/conf/sub".into());
    has(
        &swarm.deploy(READER, "").unwrap_err(),
        "lacks ./conf/sub, which a submodule has",
    );
}

#[test]
fn keep_is_offered_only_for_a_source_that_the_swarm_has() {
    let key = service("web", "'./conf/key:/c/key:ro'");
    for (mut swarm, files) in [
        (Swarm::with(&[]), ["conf/a-"]),
        (deployed(&["!conf/key=k"], &key, ""), ["conf/a=1"]),
    ] {
        swarm.check_out(&files);
        let refusal = swarm.deploy(READER, "--protect").unwrap_err();
        has(&refusal, "this checkout lacks");
        assert!(!refusal.contains("--keep"), "{refusal}");
    }
}

#[test]
fn standard_input_replaces_only_a_single_file() {
    let files = ["prod.yaml={}"];
    for (before, after, way) in [
        ("-c=compose.yaml", "-c=-", None),
        ("-c=-", "-c=compose.yaml", None),
        (
            "-c=compose.yaml -c=prod.yaml",
            "-c=-",
            Some("`-c compose.yaml -c prod.yaml`"),
        ),
        (
            "-c=compose.yaml -c=-",
            "-c=compose.yaml",
            Some("`-c compose.yaml -c -`"),
        ),
    ] {
        let mut swarm = Swarm::with(&files);
        (swarm.disk.files).insert("-".into(), format!("services: {{{WEB}}}"));
        swarm.deploy(WEB, &format!("--protect {before}")).unwrap();
        match way {
            Some(way) => has(&swarm.deploy(WEB, after).unwrap_err(), way),
            None => swarm.deploy(WEB, after).unwrap(),
        }
    }
}

#[test]
fn a_compose_file_is_missed_while_the_disk_has_it() {
    let (files, both) = (
        ["?prod.yaml={}", "?next.yaml={}"],
        "-c=compose.yaml -c=prod.yaml",
    );
    let refusal = deployed(&files, WEB, both).deploy(WEB, "-c=compose.yaml -c=next.yaml");
    has(&refusal.unwrap_err(), "deployed with ./prod.yaml");

    // The first deploy had no repository.
    let mut swarm = Swarm::with(&files);
    swarm.disk.git = None;
    swarm.deploy(WEB, &format!("--protect {both}")).unwrap();
    swarm.check_out(&files);
    swarm.forget_flags();
    has(
        &swarm.deploy(WEB, "").unwrap_err(),
        "deployed with ./prod.yaml",
    );

    // Without Git, the only file may have been renamed.
    let mut swarm = deployed(
        &[&format!("old.yaml=services: {{{WEB}}}")],
        WEB,
        "-c=old.yaml",
    );
    swarm.check_out(&[]);
    swarm.disk.git = None;
    swarm.deploy(WEB, "-c=compose.yaml").unwrap();
}

#[test]
fn an_override_file_that_no_deploy_has_read_is_not_missed() {
    let mut swarm = deployed(
        &["compose.override.yaml={}"],
        &service("web", "named:/d"),
        "-c=compose.yaml",
    );
    swarm.deploy(WEB, "").unwrap();
}

#[test]
fn a_blank_file_of_a_secret_is_kept_only_by_its_own_name() {
    let web = "web: {image: i, secrets: [token]}";
    let mut swarm = deployed(&["?token=t"], web, "");
    swarm.check_out(&["?token=\n"]);
    has(
        &swarm.deploy(web, "--keep=.env").unwrap_err(),
        "`--keep ./token`",
    );
    swarm.deploy(web, "--keep=token").unwrap();
    assert_eq!(swarm.mounts("web"), ["token [t]"]);
}

#[test]
fn the_plan_names_only_what_changes() {
    let mut swarm = deployed(&["conf/a=1"], READER, "");
    assert_eq!(swarm.changes, [""; 0]);
    swarm.check_out(&["conf/a=1", "?conf/empty/"]);
    swarm.deploy(READER, "").unwrap();
    assert_eq!(swarm.changes, [""; 0]);
    // Without a record, nothing says which files are new.
    swarm.facts.swarm.record = None;
    swarm.deploy(READER, "").unwrap();
    assert_eq!(swarm.changes, [""; 0]);
    swarm.disk.private.insert("/ann/app/conf/a".into());
    let published = READER.replace("image: i", "image: i, ports: ['[::1]:8000:80']");
    swarm.deploy(&published, "").unwrap();
    assert_eq!(
        swarm.changes,
        [
            "Files: ./conf/a (only its mode)",
            "Ports of app_web: none -> [::1]:8000"
        ]
    );
}
