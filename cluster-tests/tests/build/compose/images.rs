//! Where the images of services come from.

use super::*;

/// Needs docker-registry.
#[test]
fn images_are_built_pushed_and_pulled_by_their_policy() -> Result<()> {
    with_app(|_, app| {
        let dir = app.dir.display();
        app.write("registry.yml", &format!("version: 0.1\nstorage: {{filesystem: {{rootdirectory: {dir}/blobs}}}}\nhttp: {{addr: '127.0.0.1:5000'}}"))?;
        let registry = app.host.run(
            "registry",
            &["docker-registry", "serve", &format!("{dir}/registry.yml")],
        )?;
        app.write("token", "sesame")?;
        app.write("src/Other", "FROM base\nARG WORD\nRUN --mount=type=secret,id=token echo $WORD $(wc -c < /run/secrets/token) >> /word")?;
        app.write_compose_file(r#"
services:
  base:
    build: {context: src, dockerfile_inline: "FROM IMAGE\nRUN echo base > /word"}
    scale: 0
  web:
    image: 127.0.0.1:5000/web:1
    build: {context: src, dockerfile: Other, args: [WORD=one], secrets: [token], additional_contexts: {base: "service:base"}}
secrets: {token: {file: token}}
"#)?;
        wait_for_output(&registry, "listening on")?;
        app.compose("build --build-arg WORD=three web")?;
        app.compose("push")?;
        let pushed = app.compose("config --resolve-image-digests")?;
        ensure_contains(&pushed, "web:1@sha256:")?;
        app.compose("build --push --build-arg WORD=two web")?;
        assert_eq!(
            app.compose("run --rm --build web cat /word")?,
            "base\none 6"
        );
        app.compose("pull")?;
        assert_eq!(app.compose("run --rm web cat /word")?, "base\ntwo 6");
        app.compose("down --rmi all")?;
        for (policy, pulls) in [
            ("missing", true),
            ("missing", false),
            ("daily", false),
            ("always", true),
        ] {
            app.write_compose_file(&format!("services: {{web: {{<<: *idle, image: '127.0.0.1:5000/web:1', pull_policy: {policy}}}}}"))?;
            assert_eq!(
                app.expect_exit(0, "create")?.contains("Pulled"),
                pulls,
                "{policy}"
            );
        }
        registry.stop()
    })
}

/// On a host with many images, a name such as `db` may be the prefix of an ID.
#[test]
fn an_image_name_does_not_match_an_id_prefix() -> Result<()> {
    with_app(|_, app| {
        let id_of = |image| {
            app.host
                .cli_words("image inspect --format {{.Id}}", &[image])
        };
        let id = id_of(IMAGE)?;
        let name = &id["sha256:".len()..][..4];
        app.write("Dockerfile", "FROM IMAGE\nRUN echo built > /word")?;
        app.write_compose_file(&format!(
            "services: {{db: {{image: '{name}', build: ., pull_policy: never}}}}"
        ))?;
        app.compose("down --rmi all")?;
        assert_eq!(id_of(IMAGE)?, id);
        assert_eq!(
            app.compose("run --rm db cat /word")?.lines().last(),
            Some("built")
        );
        Ok(())
    })
}

/// Each check in `wanted` fails without its key.
const DOCKERFILE: &str = r#"
FROM IMAGE AS other
RUN cat /proc/sys/kernel/random/uuid > /other
FROM IMAGE AS wanted
RUN grep 10.1.2.3.db /etc/hosts
RUN grep shm.*size=8192k /proc/mounts
RUN test $(ulimit -n) = 321
RUN test -z "$(ip route)"
RUN --security=insecure mount -t tmpfs none /tmp
RUN --network=host ip route | grep .
RUN --mount=type=ssh,id=key,required test -S $SSH_AUTH_SOCK
RUN cat /proc/sys/kernel/random/uuid > /wanted
COPY --from=other /other /
FROM wanted
RUN false
"#;
const KEYS: &str = "target: wanted, tags: [second], labels: [a=b], extra_hosts: [db=10.1.2.3], shm_size: 8m, \
    ulimits: {nofile: 321}, network: none, privileged: true, entitlements: [network.host], ssh: [key=./key]";

/// This test and the first one cover every row of the manual's `build` table. Needs OpenSSH's client.
#[test]
fn every_key_of_build_reaches_the_builder() -> Result<()> {
    with_app(|_, app| {
        app.write("Dockerfile", DOCKERFILE)?;
        let key = app.dir.join("key").display().to_string();
        ensure!(
            app.host
                .exec(&["ssh-keygen", "-qN", "", "-f", &key])?
                .status
                .success()
        );
        let build = |code, keys: &str| {
            app.write_compose_file(&format!(
                "services: {{a: {{build: {{context: ., {KEYS}, {keys}}}}}}}"
            ))?;
            app.expect_exit(code, "build")
        };
        // Builds, and returns the random UUID that each stage wrote when it last ran.
        let stage_uuids = |keys: &str| {
            build(0, keys)?;
            let both = app
                .host
                .cli_words("run --rm second cat /other /wanted", &[])?;
            let (other, wanted) = both.split_once('\n').context("one line")?;
            anyhow::Ok([other.to_owned(), wanted.to_owned()])
        };
        let inspect = |format| app.host.cli_words("image inspect app-a -f", &[format]);

        let cache = app.host.dir().join("cache").display().to_string();
        let first = stage_uuids(&format!("cache_to: ['type=local,mode=max,dest={cache}']"))?;
        assert_eq!(inspect("{{.Config.Labels.a}}")?.trim(), "b");
        app.host.cli_words("rmi app-a second", &[])?;
        app.host.cli_words("builder prune -af", &[])?;
        assert_eq!(
            stage_uuids(&format!("cache_from: ['type=local,src={cache}']"))?,
            first
        );
        let second = stage_uuids("no_cache_filter: [other]")?;
        assert!(second[0] != first[0] && second[1] == first[1]);
        let third = stage_uuids("no_cache: true")?;
        assert!(third[0] != second[0] && third[1] != second[1]);

        let output = build(0, "isolation: hyperv, provenance: true, sbom: true")?;
        for key in ["isolation", "provenance", "sbom"] {
            ensure_contains(&output, &format!("services.a.build.{key}"))?;
        }

        // No registry listens there.
        app.host.cli_words("tag", &[IMAGE, "127.0.0.1:1/base"])?;
        app.write("Dockerfile", "FROM 127.0.0.1:1/base AS wanted")?;
        ensure_contains(&build(0, "pull: true")?, "its registry does not respond")?;
        app.write("Dockerfile", "FROM scratch AS wanted\nCOPY Dockerfile /")?;
        build(0, "platforms: [linux/s390x]")?;
        assert_eq!(inspect("{{.Architecture}}")?.trim(), "s390x");
        ensure_contains(
            &build(1, "platforms: [linux/s390x, linux/amd64]")?,
            "platforms",
        )
    })
}
