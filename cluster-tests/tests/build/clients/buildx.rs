//! The plugins buildx and Compose.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, IMAGE};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{WEB, ensure_prints, host_with_app, interrupt, private_registry, web_server, write};
use cluster_tests::hosts::registries::{serve, sh};

const GIT: &str = "127.0.0.1:9418";
const PLUGINS: &str = "STARLING_DOCKER_PLUGINS";

fn with_plugins(scenario: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let Ok(plugins) = std::env::var(PLUGINS) else {
        test_support::not_checked(
            "docker-plugins",
            &format!("{PLUGINS} names no directory with docker-buildx and docker-compose"),
        );
        return Ok(());
    };
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    let config =
        json!({ "cliPluginsExtraDirs": [host.dir().join("plugins"), plugins] }).to_string();
    // conda-forge's buildx was packaged without its version, which Compose asks for.
    let buildx = format!(
        r#"#!/bin/sh
        [ "$1" = docker-cli-plugin-metadata ] || exec '{plugins}/docker-buildx' "$@"
        '{plugins}/docker-buildx' "$@" | sed s/v0.0.0+unknown/v0.34.1/"#
    );
    write(
        host,
        &[
            ("client/config.json", &config),
            ("plugins/docker-buildx", &buildx),
        ],
    )?;
    sh(host, "chmod +x plugins/docker-buildx")?;
    scenario(host)?;
    cluster.take_down()
}

#[test]
fn an_image_is_built_changed_and_pruned() -> Result<()> {
    with_plugins(|host| {
        let build = "docker buildx build -t a -t b:1 --build-arg WORD=x --iidfile id --metadata-file meta app";
        ensure_prints(
            host,
            build,
            &[
                "using docker driver",
                "[3/3] RUN echo",
                " made-x\n",
                "naming to docker.io/library/b:1",
            ],
        )?;
        assert_eq!(sh(host, "docker run --rm b:1")?, "one\nmade-x");
        let (id, meta) = (
            sh(host, "cat id")?,
            serde_json::from_str::<Value>(&sh(host, "cat meta")?)?,
        );
        assert_eq!(host.api().get("/images/a/json")?["Id"], id);
        assert_eq!(meta["containerimage.digest"], id);
        assert_eq!(
            meta["image.name"],
            "docker.io/library/a:latest,docker.io/library/b:1"
        );
        ensure_prints(host, build, &["CACHED", &id])?;
        assert_eq!(
            sh(
                host,
                &format!("echo two >app/src/a; {build}; docker run --rm a")
            )?,
            "two\nmade-x"
        );
        ensure_prints(host, "docker buildx ls", &["running", "linux/"])?;
        ensure_prints(
            host,
            "docker buildx du --verbose",
            &["regular", "source.local"],
        )?;
        ensure_prints(host, "docker buildx prune -af", &["RECLAIMABLE"])?;
        assert_eq!(host.api().get("/system/df")?["BuildCache"], json!([]));
        Ok(())
    })
}

#[test]
fn the_session_transfers_inputs_and_outputs() -> Result<()> {
    with_plugins(|host| {
        let outputs = "docker buildx build --secret id=s,src=password -f app/secret -o out -o type=tar,dest=out.tar app";
        assert_eq!(
            sh(
                host,
                &format!("{outputs}; cat out/link; tar -xOf out.tar d/s")
            )?,
            "hello\nhello"
        );
        ensure_prints(
            host,
            "tar -czC app . | docker buildx build -",
            &[" made-none\n"],
        )?;
        write(
            host,
            &[
                ("key", &rcgen::KeyPair::generate()?.serialize_pem()),
                ("tools/keys.c", include_str!("../../../clients/ssh_keys.c")),
                (
                    "named",
                    "FROM other\nCOPY --from=tools keys /\nRUN --mount=type=ssh,required /keys && grep -o 'gate.*' /etc/hosts\n",
                ),
            ],
        )?;
        let named = format!(
            "docker buildx build --build-context tools=tools --build-context other=docker-image://{IMAGE} --add-host gateway=host-gateway"
        );
        ensure_prints(
            host,
            &format!("cc -static -o tools/keys tools/keys.c; ! {named} - <named"),
            &["--ssh"],
        )?;
        ensure_prints(
            host,
            &format!("{named} --ssh default=key - <named"),
            &["keys: 1", " gateway\n"],
        )
    })
}

#[test]
fn remote_contexts_are_built_unless_they_have_a_policy() -> Result<()> {
    with_plugins(|host| {
        let _web = web_server(host)?;
        sh(host, "cd app; tar -cf ../www/plain.tar .
             git init -q -b main; git add .; git -c user.name=me -c user.email=me@test commit -qm all
             git clone -q --bare . ../www/app.git
             printf 'package docker\ndecision := {\"allow\": true}' >Dockerfile.rego
             tar -cf ../www/ruled.tar *")?;
        let base = format!("--base-path={}/www", host.dir().display());
        let _git = serve(
            host,
            "git",
            GIT,
            &["git", "daemon", "--export-all", "--listen=127.0.0.1", &base],
        )?;
        for context in [
            format!("http://{WEB}/plain.tar"),
            format!("git://{GIT}/app.git#main"),
        ] {
            ensure_prints(
                host,
                &format!("docker buildx build --no-cache {context}"),
                &[" made-none\n"],
            )?;
        }
        for context in ["app", &format!("http://{WEB}/ruled.tar")] {
            ensure_prints(
                host,
                &format!("! docker buildx build {context}"),
                &["source policies are not supported"],
            )?;
        }
        // Progress output for the policy lookup would race with its error and crash the client.
        let printed = sh(
            host,
            &format!("! docker buildx build http://{WEB}/missing.tar 2>&1"),
        )?;
        ensure!(
            printed.contains("404") && !printed.contains("panic"),
            "{printed}"
        );
        let printed = sh(
            host,
            &format!("! docker buildx build http://{WEB}/ruled.tar 2>&1"),
        )?;
        ensure!(!printed.contains("load remote build context"), "{printed}");
        sh(host, "docker buildx build --policy disabled=true app").map(drop)
    })
}

#[test]
fn a_pushed_image_works_as_a_cache_source() -> Result<()> {
    with_plugins(|host| {
        let _registry = private_registry(host)?;
        write(
            host,
            &[(
                "app/Dockerfile",
                "FROM BASE\nRUN cat /proc/sys/kernel/random/uuid >/made\n",
            )],
        )?;
        let made = |flags| {
            sh(
                host,
                &format!("docker buildx build -t $R/a {flags} app; docker run --rm $R/a cat /made"),
            )
        };
        let first = made("--push --cache-to type=inline")?;
        sh(host, "docker rmi $R/a; docker buildx prune -af")?;
        assert_eq!(made("--cache-from $R/a")?, first);
        assert_ne!(made("--no-cache")?, first);
        Ok(())
    })
}

#[test]
fn errors_and_warnings_are_shown() -> Result<()> {
    with_plugins(|host| {
        // Two calls return the error, and buildx names the one that it has noticed first.
        ensure_prints(
            host,
            "! docker buildx build -f app/failing app >failure 2>&1
            sed 's/failed to run Build function/failed to solve/' failure",
            &[
                " 42\n",
                "failing:2\n",
                "2 | >>> RUN echo",
                "failed to solve: process",
                "exit code: 7",
            ],
        )?;
        write(host, &[("doubtful", "FROM BASE as a\n")])?;
        ensure_prints(
            host,
            "docker buildx build - <doubtful",
            &["1 warning found", "FromAsCasing: ", "(line 1)"],
        )?;
        ensure_prints(
            host,
            "! docker buildx build --check - <doubtful",
            &["WARNING: FromAsCasing", "1 | >>> FROM"],
        )?;
        ensure_prints(
            host,
            "docker buildx build --check -f app/failing app",
            &["no warnings found"],
        )?;
        ensure_prints(
            host,
            "! echo FORM x | docker buildx build --check -",
            &["unknown instruction", "1 | >>> FORM"],
        )?;
        let annotated = "echo FROM scratch | docker buildx build -o type=image,annotation.a=b -";
        ensure_prints(host, annotated, &["ignored: annotations"])?;
        for (flags, expected) in [
            (
                "--build-arg BUILDKIT_SYNTAX=other/frontend",
                "other/frontend",
            ),
            (
                "-o type=image,push-by-digest=true",
                "push-by-digest=true is not supported",
            ),
            ("--call outline", "--call=outline is not supported"),
        ] {
            ensure_prints(
                host,
                &format!("! docker buildx build {flags} app"),
                &[expected],
            )?;
        }
        // Like a missing cache, one of an unknown type does not fail the build.
        ensure_prints(
            host,
            "docker buildx build --cache-from type=gha --cache-from type=other app",
            &["type other is not supported"],
        )?;
        interrupt(
            host,
            &format!("\"${PLUGINS}/docker-buildx\" build"),
            Signal::SIGINT,
        )
    })
}

/// Adds two Compose files to `app`. The second one's service is built on the image of the first one's.
fn two_services(host: &Host) -> Result<()> {
    let base = json!({"context": ".", "args": {"WORD": "below"}});
    let top = json!({"context": ".", "dockerfile": "top", "additional_contexts": {"below": "service:base"}});
    let file = |name: &str, build: Value| {
        json!({"services": {name: {"image": name, "build": build}}}).to_string()
    };
    write(
        host,
        &[
            ("app/top", "FROM below\nCOPY src/a /src/z\n"),
            ("app/compose.yaml", &file("base", base)),
            ("app/top.yaml", &file("top", top)),
        ],
    )
}

#[test]
fn bake_builds_one_target_on_another() -> Result<()> {
    with_plugins(|host| {
        two_services(host)?;
        sh(
            host,
            "cd app; docker buildx bake -f compose.yaml -f top.yaml --progress rawjson",
        )?;
        assert_eq!(sh(host, "docker run --rm top")?, "one\nmade-below\none");
        assert_eq!(sh(host, "docker run --rm base")?, "one\nmade-below");
        Ok(())
    })
}

/// Two targets share one session, and transfer more data than its flow-control windows and queues hold.
#[test]
fn a_large_context_is_exported_unchanged() -> Result<()> {
    with_plugins(|host| {
        let target = |output| json!({"context": "tree", "output": [output]});
        let bake = json!({"target": {"a": target("type=local,dest=a"), "b": target("type=tar,dest=b.tar")}});
        write(
            host,
            &[
                ("tree/Dockerfile", "FROM scratch\nCOPY . /\n"),
                ("tree/d/ä ö", ""),
                ("tree/d.e", "x"),
                ("bake.json", &bake.to_string()),
            ],
        )?;
        sh(
            host,
            "cd tree; head -c 5M /dev/urandom >big; ln d.e hard; ln -s /nowhere soft; seq 600 | split -l1 - d/",
        )?;
        sh(
            host,
            "timeout 120 docker buildx bake -f bake.json a b; mkdir b; tar -xf b.tar -C b
             diff -r --no-dereference tree a; diff -r --no-dereference tree b",
        )
        .map(drop)
    })
}

#[test]
fn compose_builds_through_both_apis() -> Result<()> {
    with_plugins(|host| {
        two_services(host)?;
        ensure_prints(
            host,
            "cd app; DOCKER_BUILDKIT=0 docker compose build; docker rmi base",
            &["Successfully tagged base"],
        )?;
        ensure_prints(host, "cd app; docker compose build", &["CACHED"])?;
        assert_eq!(sh(host, "docker run --rm base")?, "one\nmade-below");
        sh(
            host,
            "cd app; docker compose -f compose.yaml -f top.yaml build",
        )?;
        assert_eq!(sh(host, "docker run --rm top")?, "one\nmade-below\none");
        Ok(())
    })
}

/// buildx reports only a file's size and modification time.
#[test]
fn without_the_cache_every_file_is_sent() -> Result<()> {
    with_plugins(|host| {
        write(
            host,
            &[("large/Dockerfile", &format!("FROM {IMAGE}\nCOPY file /"))],
        )?;
        for word in ["one", "two"] {
            let script = format!(
                "(seq 50000; echo {word}) >large/file; touch -d @1000000000 large/file
                 docker buildx build --no-cache -t large large; docker run --rm large tail -1 /file"
            );
            assert_eq!(sh(host, &script)?, word);
        }
        Ok(())
    })
}

/// The remote driver uses neither `/grpc` nor `/session`.
#[test]
fn builds_use_grpc_on_the_socket_and_on_the_port_for_users() -> Result<()> {
    with_plugins(|host| {
        let build =
            "docker buildx build --provenance=false --secret id=s,src=password -f app/secret app";
        let script = format!(
            "docker buildx create --name direct --driver remote $DOCKER_HOST
             {build} --builder direct -o out; cat out/link"
        );
        ensure_prints(host, &script, &["using remote driver", "hello"])?;
        interrupt(
            host,
            "docker buildx build --provenance=false --builder direct",
            Signal::SIGINT,
        )?;

        let script = format!(
            "starling swarm init --advertise-addr 127.0.0.1 --api-port 2376
             for role in admin viewer; do
                 starling user create $role --role $role --output $role.tar; mkdir $role; tar -xf $role.tar -C $role
             done
             keys=$PWD/admin/tls/docker
             docker buildx create --name tls --driver remote --driver-opt cacert=$keys/ca.pem,cert=$keys/cert.pem,key=$keys/key.pem tcp://127.0.0.1:2376
             {build} --builder tls -o again; cat again/link
             cd viewer/tls/docker
             curl -s --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem -XPOST https://127.0.0.1:2376/moby.buildkit.v1.Control/Solve"
        );
        ensure_prints(host, &script, &["hello", "needs the role admin"])
    })
}
