//! Later deploys of a protected stack: the commands that carry its data over.

use super::story::{check, run};

/// Compares the first way on of each story's first loss, without the words that all commands have.
#[track_caller]
fn ways(cases: &[(&str, &str)]) {
    check(cases, |(story, expected)| {
        let refusal = run(story).1.err().unwrap_or_default();
        let way = refusal.split_once(": ").unwrap_or_default().1;
        let mut way = way.split("; or ").next().unwrap_or_default().to_owned();
        let label = "--label com.docker.stack.namespace=app ";
        for common in [
            "to carry it over, ",
            "starling ",
            "volume ",
            "service ",
            label,
            "app_",
        ] {
            way = way.replace(common, "");
        }
        (way != *expected).then(|| format!("{story}: {way:?}, not {expected:?}"))
    });
}

#[test]
fn each_directory_is_copied_once_and_the_outer_ones_first() {
    ways(&[
        (
            "db other:/d named:/d/b > db ./x:/d",
            "run `stop db` and `export other | import dir.x` and `export named | import --path b dir.x`",
        ),
        (
            "db ./x:/d ./x/a:/a other:/d/b > db ./y:/d ./y/a:/a",
            "run `stop db` and `export dir.x | import dir.y` and `export other | import --path b dir.y`",
        ),
        (
            "db ./x:/d ./x/a:/a > db ./y:/d ./y/b:/a",
            "run `stop db` and `export dir.x | import dir.y` and `export --path a dir.x | import --path b dir.y`",
        ),
        (
            "db ./x/a:/d; t ./x:/x > db ./x/a:/d > db ./y/a:/d; t ./y:/y",
            "run `stop db` and `export dir.x | import dir.y`",
        ),
        (
            "db ./a/pg:/d; t ./a:/a; web ./x:/e > db ./x/pg:/d; t ./a:/a; web ./x:/e",
            "run `stop db t` and `export --path pg dir.a | import --path pg dir.x`, and after the deploy 'start t', and confirm that with `--accept ./x/pg`",
        ),
        (
            "db named:/d/x > pg other:/d",
            "run `stop db` and `export --prefix x named | import other`",
        ),
    ]);
}

#[test]
fn the_writers_of_the_data_stop_and_no_other_service() {
    ways(&[
        (
            "a named:/d; b named:/d; c named:/d:ro > a named:/d; b other:/d; c named:/d:ro",
            "run `stop a b` and `export named | import other`, and after the deploy 'start a'",
        ),
        (
            "plain db /srv/db:/d; web /srv/web:/w > db named:/d; web other:/w",
            "run `stop db` and `ssh HOST tar -C /srv/db -c . | import named`",
        ),
        (
            "db named:/d > fill named > remove db > db other:/d",
            "run `export named | import other`",
        ),
    ]);
}

#[test]
fn what_no_export_brings_is_copied_from_a_task_only_if_that_has_all_of_it() {
    let copied = |path: &str, volume: &str| {
        format!("stop its writes, and run `cp db:{path}/. - | import {volume}`")
    };
    let by_hand = "copy it to dir.y, and confirm that with `--accept ./y`";
    let nested = "db named:/d other:/d/x > fill named > fill other";
    ways(&[
        (
            "plain db /srv/db:/d/a > db named:/d",
            &copied("/d", "named"),
        ),
        (
            "plain db /srv/db:/d/a; e /srv/db:/d/a > db named:/d; e named:/d",
            &copied("/d", "named"),
        ),
        ("plain db /a > pg named:/b", &copied("/a", "named")),
        (&format!("{nested} > db ./y:/d/x"), &copied("/d/x", "dir.y")),
        (&format!("{nested} > remove db > db ./y:/d/x"), by_hand),
        ("a named:/d; b other:/d > a ./y:/d; b ./y:/d", by_hand),
        ("a named:/d; b other:/d > c ./y:/d", by_hand),
        ("db named:/a other:/b > db ./y:/a ./y:/b", by_hand),
        (
            "plain db /d > db ./x/a:/d; t ./x:/x",
            "copy it to ./a of dir.x, and confirm that with `--accept ./x/a`",
        ),
        ("db named:/d > db* /d", "mount a named there"),
    ]);
}

#[test]
fn a_part_of_a_named_volume_is_accepted_by_the_volumes_name() {
    let story = "db named:/d > db: {image: i, volumes: [{type: volume, source: other, target: /d, volume: {subpath: pg}}]}";
    let refusal = run(story).1.unwrap_err();
    assert!(refusal.ends_with("`--accept app_other`"), "{refusal}");
}

#[test]
fn only_a_directory_inside_of_a_running_mount_loses_nothing_if_it_has_no_file() {
    for (story, path, has_other) in [
        ("db named:/d > db other:/d", None, false),
        (
            "db named:/d > db named:/d other:/d/up",
            Some("/d/up"),
            false,
        ),
        ("db named:/d > db other:/d/up", Some("/d/up"), true),
        (
            "db named:/d > fill named > remove db > db other:/d/up",
            None,
            true,
        ),
        ("db named:/d other:/d/x/b > db ./y:/d/x", None, false),
    ] {
        let (swarm, _) = run(story);
        let loss = &swarm.losses[0];
        let expected = path.map(|it| ("app_db".to_owned(), it.to_owned()));
        assert_eq!(loss.unless_empty, expected, "{story}");
        let other = loss.otherwise.as_ref().map(|it| it.lines().join(" "));
        let is_whole = other.map(|it| it.contains("`starling volume export app_named | "));
        assert_eq!(is_whole, has_other.then_some(true), "{story}");
    }
}

#[test]
fn no_path_makes_a_directory_count_as_an_anonymous_volume() {
    for directory in ["./a/b/x", "./a/at/x"] {
        let story = format!("db named:/x > db named:/moved {directory}:/x");
        assert_eq!(run(&story).1.err(), None);
    }
}
