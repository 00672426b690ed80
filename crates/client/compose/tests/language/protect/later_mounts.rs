//! Later deploys of a protected stack: whose place each mount takes.

use api_types::stack_record::StackVolumes;

use super::has;
use super::story::{check, file, run};
use super::swarm::Swarm;

/// What the last deploy of a story says about data. `misses` is a loss, while `leaves` and `stays` are warnings.
fn verdict(story: &str) -> String {
    let (swarm, outcome) = run(story);
    let loss = |line: &str| {
        let (service, rest) = line.strip_prefix("service ")?.split_once(" would have ")?;
        let (_, rest) = rest.split_once(", which is empty, at ")?;
        let (target, rest) = rest.split_once(", and not the data in ")?;
        Some(format!(
            "{service} {target} misses {}",
            rest.split_once(": ")?.0
        ))
    };
    let warning = |line: &str| match line.split_once(" no longer mount ") {
        Some((_, rest)) => Some(format!("{} stays", rest.split_once(',')?.0)),
        None => {
            let (start, _) = line.split_once(", and has only the data")?;
            let (data, target) = start.split_once(" replaces ")?.1.split_once(" at ")?;
            Some(format!("{target} leaves {data}"))
        }
    };
    let mut all = match outcome {
        Ok(()) => Vec::from_iter(swarm.said.lines().filter_map(warning)),
        Err(text) => Vec::from_iter(text.lines().map(|it| loss(it).unwrap_or(it.into()))),
    };
    all.sort();
    all.join("; ")
        .replace("volume app_", "")
        .replace("app_", "")
}

#[track_caller]
fn verdicts(cases: &[(&str, &str)]) {
    check(cases, |(story, expected)| {
        let found = verdict(story);
        (found != *expected).then(|| format!("{story}: {found:?}, not {expected:?}"))
    });
}

#[test]
fn a_mount_takes_the_place_of_what_its_service_had_there() {
    verdicts(&[
        ("db named:/d > db named:/d", ""),
        ("db named:/d:ro > db named:/d:ro other:/d/up", ""),
        ("db named:/d other:/d/x > db named:/d", "other stays"),
        (
            "db named:/d/x > db ./y:/d other:/d/x",
            "db /d/x misses named",
        ),
        (
            "db named:/d other:/d/b > db ./x:/d",
            "db /d misses named, other",
        ),
        ("a named:/d; b ./x:/e > a other:/d", "a /d misses named"),
        (
            "a named:/d; b ./x:/e > fill other > a other:/d",
            "/d leaves named; dir.x stays",
        ),
        (
            "a named:/d; b other:/d > a named:/d; b named:/d",
            "/d leaves other",
        ),
        (
            "db /d; web named:/d/x > db /e; web named:/d/x",
            "db /e misses db.at.d",
        ),
        ("db kept:/d other:/e > db kept:/e other:/d", ""),
        // The directory would be at /x/a, but another volume hides it.
        (
            "fill dir.x > db ./x/a:/a > db other:/a ./x:/x named:/x/a",
            "db /a misses ./a of dir.x",
        ),
    ]);
}

#[test]
fn data_that_falls_out_of_use_is_missed_in_any_empty_volume() {
    verdicts(&[
        (
            "a named:/d; b ./x:/e > a other:/d; c ./y:/f",
            "a /d misses named; c /f misses dir.x",
        ),
        (
            "a named:/a > b other:/b ./y:/c",
            "b /b misses named; b /c misses named",
        ),
        (
            "a ./x/a:/d; b ./x:/e > c other:/d; b ./x:/e",
            "c /d misses ./a of dir.x",
        ),
        ("fill dir.x > a ./x/a:/d > b ./x:/e; c other:/f", ""),
        (
            "web ./x:/w; a named:/d > web ./x:/w ./x/b:/b",
            "named stays",
        ),
        ("a named:/d; web > web* /tmp", "named stays"),
    ]);
}

#[test]
fn a_filled_volume_accounts_for_one_that_was_mounted() {
    verdicts(&[
        (
            "a named:/a ./x:/b > fill other > c other:/c ./y:/e",
            "c /e misses dir.x",
        ),
        (
            "a named:/d; b ./x:/b > fill other > b ./x:/b other:/e ./y:/d",
            "/e leaves named",
        ),
        (
            "a named:/d ./x:/x > fill other > a other:/e ./x:/x; c ./y:/d",
            "/e leaves named",
        ),
        (
            "plain db /srv/a:/a > fill dir.x > db ./x:/b; c other:/c",
            "/b leaves /srv/a of its host",
        ),
        (
            "fill dir.x > db ./x/a:/d > forget > fill other > db other:/d; c ./y:/e",
            "/d leaves ./a of dir.x",
        ),
        (
            "fill dir.x > fill other > db other:/d ./y:/e",
            "db /e misses dir.x",
        ),
    ]);
}

#[test]
fn only_a_renamed_service_inherits_the_anonymous_volumes_inside_of_its_own() {
    verdicts(&[
        ("db /t/data > db named:/t > db named:/t; pg other:/t", ""),
        ("db named:/t other:/t/data > pg named:/t", "other stays"),
        (
            "db /t/data; web named:/t > pg named:/t; web named:/t",
            "db.at.t.data stays",
        ),
        ("db /d > fill other > pg other:/d", "/d leaves db.at.d"),
    ]);
}

#[test]
fn a_service_that_a_deploy_leaves_alone_is_compared_once_it_changes() {
    verdicts(&[
        (
            "orphans > db named:/d; cache ./x:/d > db named:/d > db named:/d; mail ./y:/d",
            "",
        ),
        (
            "orphans > db named:/d; web > web > db other:/d; web",
            "db /d misses named",
        ),
        (
            "orphans > db /d; web > web > db named:/d; web",
            "db /d misses db.at.d",
        ),
        (
            "orphans > db named:/d; web > web > db named:/d other:/d/s; web",
            "db /d/s misses ./s of named",
        ),
        ("db named:/d; web > db? other:/d; web ./y:/y", ""),
        (
            "db named:/d; web > db? named:/d; web > db other:/d; web",
            "db /d misses named",
        ),
        (
            "db named:/d; web > db? named:/d; web > db? named:/d; web > pg other:/d; web",
            "pg /d misses named",
        ),
        (
            "db named:/d; web > db? named:/d; web > remove db > db? named:/d; web > fill named > pg other:/d; web",
            "",
        ),
        (
            "db named:/d; web ./x:/w > db? named:/d; web ./x:/w > db? named:/d; web ./x:/w ./y:/d",
            "",
        ),
        (
            "db /d; web > db? /d; web > db named:/d; web",
            "db /d misses db.at.d",
        ),
        (
            "db named:/d; web ./x:/w > db? named:/d; web ./x:/w > db named:/d; web ./y:/v",
            "web /v misses dir.x",
        ),
    ]);
}

#[test]
fn data_is_missed_without_its_record_or_its_service_while_its_volume_exists() {
    verdicts(&[
        ("db named:/d > forget > pg other:/d", "pg /d misses named"),
        ("db /d > forget > db /e", "db /e misses db.at.d"),
        (
            "db named:/d; web ./x:/w > fill named > remove db > db other:/d; web ./x:/w",
            "db /d misses named",
        ),
        ("db named:/d; web > remove db > db other:/d; web", ""),
        ("db named:/d; web > fill named > remove db > web", ""),
        ("fill dir.x.retired-1 > db ./y:/d", ""),
    ]);
    // A stack that runs without a volume has left it earlier.
    let (mut swarm, _) = run("plain web");
    swarm.facts.swarm.data = Some(StackVolumes {
        split: Vec::new(),
        hosts: [("app_named".into(), "m2".into())].into(),
        own: vec!["app_named".into()],
        missing: Vec::new(),
    });
    swarm.deploy(&file("web other:/d"), "--protect").unwrap();
}

#[test]
fn a_volume_is_out_of_date_only_while_it_exists_and_is_not_in_use() {
    let renamed = "db named:/d > fill named > fill other > db other:/d > delete named";
    verdicts(&[
        (&format!("{renamed} > db named:/d"), "db /d misses other"),
        (
            &format!("{renamed} > db other:/d > fill named > db named:/d"),
            "/d leaves other",
        ),
        (
            "a named:/d; b named:/d > fill other > a named:/d; b other:/d > a named:/d; b named:/d",
            "/d leaves other",
        ),
    ]);
}

#[test]
fn the_anonymous_volume_of_a_running_task_is_missed_where_it_gets_a_name() {
    let lost = "db /db misses an anonymous volume";
    verdicts(&[
        ("declare /db > plain db > db: {image: new}", lost),
        ("db named:/d > declare /db > db named:/d", lost),
        ("declare /db > db > db", ""),
        ("declare /db > db* > db* named:/db", ""),
        (
            "plain db /a > pg named:/b",
            "pg /b misses an anonymous volume",
        ),
        ("plain db /a > db named:/b", ""),
    ]);
}

#[test]
fn what_is_temporary_or_elsewhere_neither_has_data_nor_starts_empty() {
    let job =
        |volume| format!("db: {{image: i, volumes: [{volume}], deploy: {{mode: replicated-job}}}}");
    let tied = "a: {image: i, network_mode: host, command: 'to localhost:80'}; b: {image: i, ports: ['127.0.0.1:80:80']}";
    verdicts(&[
        (
            "db: {image: i, volumes: [named:/d], deploy: {labels: {starling.mounts.disposable: /d}}} > db other:/d",
            "",
        ),
        (&format!("{tied} > db named:/d"), ""),
        (&format!("{} > {}", job("/d"), job("named:/d")), ""),
        ("db /var/run/docker.sock:/s > db named:/d", ""),
        ("plain db typed:/d > db named:/d", ""),
        ("db named:/d > db logs:/d", "named stays"),
        ("db named:/d > db /srv/x:/d:ro", "named stays"),
        ("plain db /srv/x:/d > db", ""),
    ]);
}

#[test]
fn a_service_that_runs_already_inherits_no_anonymous_volume() {
    verdicts(&[(
        "db named:/t /t/data; web named:/t > web named:/t",
        "db.at.t.data stays",
    )]);
}

#[test]
fn a_volume_that_only_a_new_image_declares_has_had_no_data() {
    verdicts(&[("db > declare /db > db: {image: new}", "")]);
}

#[test]
fn a_reader_misses_the_data_that_its_writer_keeps() {
    verdicts(&[(
        "db named:/d:ro; w named:/d > db other:/d:ro; w named:/d",
        "db /d misses named",
    )]);
}

#[test]
fn the_image_tells_whose_data_a_new_service_misses() {
    verdicts(&[(
        "a: {image: p, volumes: [named:/a]}; b: {image: q, volumes: [other:/b]} > api: {image: p}; c: {image: q, volumes: [./y:/c]}",
        "c /c misses other",
    )]);
}

#[test]
fn data_that_moves_to_another_path_is_not_missed_at_the_old_one() {
    verdicts(&[("db named:/d > db named:/e other:/d", "")]);
}

#[test]
fn the_record_has_a_volume_that_is_mounted_inside_of_an_upload() {
    let (swarm, _) = run("web ./x:/app:ro; db ./x/data:/d");
    let mounts = swarm.facts.swarm.record.unwrap().mounts;
    assert_eq!(
        Vec::from_iter(mounts.iter().map(|it| &it.target)),
        ["/d", "/app/data"]
    );
}

#[test]
fn no_data_is_compared_while_a_mount_is_refused() {
    let refusal = run("db named:/d > db /srv/db:/d other:/e").1.unwrap_err();
    has(&refusal, "each host would have its own files");
    assert_eq!(refusal.lines().count(), 1, "{refusal}");
}

#[test]
fn only_an_external_volume_must_exist_beforehand() {
    for (story, missing) in [("db outer:/e", "outer"), ("db", "app_other")] {
        let (mut swarm, _) = run(story);
        swarm.facts.swarm.data = Some(StackVolumes {
            split: Vec::new(),
            missing: vec![missing.into()],
            ..StackVolumes::default()
        });
        swarm.deploy(&file("db other:/d outer:/e"), "").unwrap();
    }
}

#[test]
fn data_that_moves_away_is_missed_only_where_a_new_anonymous_volume_takes_its_path() {
    verdicts(&[
        ("db named:/d > db* /d named:/e", "db /d misses named"),
        ("db other:/d kept:/e > db kept:/d other:/e", ""),
    ]);
}

#[test]
fn a_retired_copy_is_not_data_that_a_new_stack_could_miss() {
    for (name, is_missed) in [("app_named", true), ("app_named.retired-1", false)] {
        let mut swarm = Swarm::with(&[]);
        swarm.facts.swarm.data = Some(StackVolumes {
            hosts: [(name.into(), "m2".into())].into(),
            own: vec![name.into()],
            ..StackVolumes::default()
        });
        let outcome = swarm.deploy(&file("db other:/d"), "--protect");
        assert_eq!(outcome.is_err(), is_missed, "{name}: {outcome:?}");
    }
}

#[test]
fn only_a_new_image_gets_the_advice_about_major_versions() {
    for (image, is_new) in [("i", false), ("next", true)] {
        let story = format!("db named:/d > db: {{image: {image}, volumes: [other:/d]}}");
        let refusal = run(&story).1.unwrap_err();
        assert_eq!(refusal.contains("needs a dump"), is_new, "{refusal}");
    }
}
