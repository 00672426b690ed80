//! What a run makes of the changes and the images of a project's containers.

use crate::decide::Target;
use crate::mock::{self, Daemon, MockResponse, archive, error, json};
use crate::project::{Old, Phase, Run};
use crate::report::Report;
use api_types::files::PATH_STAT_HEADER;
use base64::prelude::{BASE64_STANDARD, Engine};
use compose::containers::labels;
use deploy::stack::FileChoice;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use test_support::Output;

/// When each container was created.
const CREATED: &str = "1970-01-01T00:00:00Z";
const LATER: &str = "2026-01-01T00:00:00Z";

fn answer(value: Value) -> MockResponse {
    json(&value.to_string())
}

/// A host of Docker whose services each have a container and an image of their name.
fn host(
    services: &'static [&'static str],
    other: impl Fn(&str, &str) -> MockResponse + Send + 'static,
) -> Daemon {
    mock::with_requests(move |method, path| {
        match path.split('?').next().unwrap() {
        "/version" | "/info" => json("{}"),
        "/containers/json" => answer(Value::from_iter(services.iter().map(|it| {
            let own = json!({labels::PROJECT: "shop", labels::ONE_OFF: "False", labels::SERVICE: it});
            json!({"Id": it, "ImageID": it, "State": "running", "Labels": own, "Mounts": [{"Destination": "/data"}]})
        }))),
        route if route.starts_with("/containers/") && route.ends_with("/json") => {
            answer(json!({"Config": {"Image": route.split('/').nth(2)}}))
        }
        _ => other(method, path),
    }
    })
}

/// Returns the output and the report.
async fn run(
    (host, swarm): (&Daemon, &Daemon),
    flags: &str,
    act: impl AsyncFnOnce(&mut Run<'_>),
) -> String {
    let (args, output) = (mock::args(&format!("{flags} shop")), Output::default());
    let old = Old::find(&args, &[host.host()]).await.unwrap().unwrap();
    let mut run = Run {
        session: &mut swarm.session(&output),
        args: &args,
        old: &old,
        target: &Target::default(),
        report: Report::accepting(args.stack.accepted()),
        started: FileChoice::default(),
        variables: Default::default(),
        is_rehearsed: false,
        moved_tags: BTreeSet::new(),
        copied_as: api_types::StringMap::new(),
        seen: BTreeMap::new(),
        phase: Phase::Preparing,
    };
    act(&mut run).await;
    output.text() + &run.report.text()
}

/// A path, its time, and its content or the status of a refusal. The content `/` stands for a directory.
type Change = (&'static str, &'static str, mock::Files);

fn with_changes(all: &'static [Change]) -> Daemon {
    host(&["web"], move |method, request| {
        let Some((_, path)) = request.split_once("archive?path=") else {
            return answer(Value::from_iter(
                all.iter().map(|it| json!({"Path": it.0, "Kind": 1})),
            ));
        };
        let (_, time, content) = *all.iter().find(|it| it.0 == path).unwrap();
        let mut response = archive(content);
        if method == "HEAD" {
            let mode = u32::from(content == Ok("/")) << 31;
            let stat =
                json!({"mode": mode, "mtime": time, "size": content.unwrap_or_default().len()});
            (response.headers).push((PATH_STAT_HEADER, BASE64_STANDARD.encode(stat.to_string())));
            response.body.clear();
        }
        response
    })
}

async fn examined(host: &Daemon, flags: &str) -> String {
    let act = async |run: &mut Run<'_>| drop(run.examine_containers(&[]).await.unwrap());
    run((host, host), flags, act).await
}

#[tokio::test]
async fn an_ordinary_container_needs_no_option() {
    let host = with_changes(&[
        ("/app/__pycache__/app.pyc", LATER, Ok("code")),
        ("/app/empty", LATER, Ok("/")),
        ("/app/gone", LATER, Err(404)),
        ("/data/app.db", LATER, Ok("mounted")),
        ("/etc/nginx/conf.d/default.conf", CREATED, Ok("listen")),
        ("/run/nginx.pid", LATER, Ok("1")),
        ("/tmp/session", LATER, Ok("text")),
        ("/var/cache/nginx/client_temp", LATER, Ok("/")),
    ]);
    assert_eq!(examined(&host, "").await, "");
    assert_eq!(
        examined(&self::host(&["web"], |_, _| json("null")), "").await,
        ""
    );
}

#[tokio::test]
async fn data_outside_of_the_mounts_is_refused_until_it_is_accepted() {
    let cases: [(&[Change], &str); 6] = [
        (
            &[("/app/db.sqlite3", CREATED, Ok("1"))],
            "the database /app/db.sqlite3",
        ),
        (
            &[("/tmp/state", LATER, Ok("SQLite format 3\0"))],
            "the database /tmp/state",
        ),
        (
            &[("/app/installed", CREATED, Ok(""))],
            "behind: /app/installed",
        ),
        (
            &[("/etc/nginx/nginx.conf", LATER, Ok("edited"))],
            "behind: /etc/nginx/nginx.conf",
        ),
        (&[("/app/a", LATER, Err(500))], "cannot be read"),
        (&[("/tmp/a", LATER, Err(500))], "cannot be read"),
    ];
    let unreadable = (
        host(&["web"], |_, _| error(500, "broken")),
        "cannot be read",
    );
    let cases = cases.map(|(changes, words)| (with_changes(changes), words));
    for (host, words) in cases.into_iter().chain([unreadable]) {
        let text = examined(&host, "--accept db:files").await;
        assert!(
            text.starts_with("\nProblems:") && text.contains(words),
            "{words}: {text}"
        );
        assert!(text.ends_with("or pass --accept web:files\n"), "{text}");
        assert_eq!(examined(&host, "--accept web:files").await, "");
    }
}

#[tokio::test]
async fn what_a_container_has_saved_at_its_stop_ends_the_copy() {
    let host = with_changes(&[("/dump.rdb", LATER, Ok("REDIS0011"))]);
    for (flags, fails) in [("", true), ("--accept web:files", false)] {
        let act = async |run: &mut Run<'_>| {
            let outcome = run
                .switch(&[], &[], None)
                .await
                .map_err(|it| it.to_string());
            assert_eq!(outcome.is_err_and(|it| it.contains("/dump.rdb")), fails);
        };
        run((&host, &host), flags, act).await;
    }
}

fn digest(digit: &str) -> String {
    format!("sha256:{}", digit.repeat(64))
}

/// As in containerd's store, each image has a digest, and its ID is not the one that Starling gives it.
fn image(id: &str) -> MockResponse {
    let name = id.trim_start_matches("ours-");
    let base = if name == "db" { "other" } else { "base" };
    answer(json!({
        "Id": id, "RepoDigests": [format!("{name}@{}", digest("a"))],
        "RootFS": {"Layers": [base]}, "Config": {"Cmd": [name]},
    }))
}

fn with_images(services: &'static [&'static str]) -> Daemon {
    host(services, |_, path| image(path.split('/').nth(2).unwrap()))
}

async fn copy(run: &mut Run<'_>) {
    let images = run.images().await.unwrap();
    run.copy_images(&images).await.unwrap();
}

#[tokio::test]
async fn an_image_is_left_to_a_registry_only_if_that_has_its_digest() {
    for (tagged, has_digest, words) in [
        ("a", true, "left to its registry"),
        ("b", true, "its tag now means another image"),
        ("b", false, "image web:latest-migrated: would be copied"),
    ] {
        let swarm = mock::start(move |path| match path {
            "/distribution/web:latest/json" => {
                answer(json!({"Descriptor": {"digest": digest(tagged)}}))
            }
            path if path.contains("web@sha256:aaa") && has_digest => json("{}"),
            _ => error(404, "absent"),
        });
        let text = run((&with_images(&["web"]), &swarm), "--check", copy).await;
        assert!(text.contains(words), "{words}: {text}");
        assert_eq!(
            text.contains("sha256:"),
            words.contains("its tag"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn images_with_the_same_layers_travel_in_one_archive() {
    let host = with_images(&["db", "web", "worker"]);
    let swarm = mock::start(|path| match path.split('/').nth(2).unwrap() {
        "load" => {
            let line =
                |name| json!({"stream": format!("Loaded image ID: ours-{name}\n")}).to_string();
            json(&["worker", "web", "db"].map(line).join("\n"))
        }
        id if id.starts_with("ours-") => image(id),
        _ => error(404, "absent"),
    });
    let text = run((&host, &swarm), "", copy).await;
    assert!(
        text.contains("image worker:latest: copied with web:latest"),
        "{text}"
    );
    let sent = |to: &Daemon, part: &str| {
        Vec::from_iter(
            to.request_lines()
                .into_iter()
                .filter(|it| it.contains(part)),
        )
    };
    assert_eq!(
        sent(&host, "/images/get"),
        [
            "GET /images/get?names=web&names=worker",
            "GET /images/get?names=db"
        ]
    );
    let tags = ["web", "worker", "db"]
        .map(|it| format!("POST /images/ours-{it}/tag?repo={it}&tag=latest"));
    assert_eq!(sent(&swarm, "/tag"), tags);
}
