//! The guides about stacks, updates and kinds of services.

use std::fs;

use anyhow::Result;
use cluster_tests::hosts::Cluster;
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::webhook::Webhook;
use serde_json::json;

use super::{build_shop, overrides, quick_reader};
use crate::backup::has;

#[test]
fn stacks_and_bad_releases() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let (mut reader, page) = (Reader::new(&cluster)?, Page::read("docs/guides/stacks.md")?);
    overrides(&mut reader, json!({"web": {}}))?;
    reader.follows_until(&page, "Rename a service")?;
    reader.sh("sed -i s/web/app/ test.yaml")?;
    reader.completes(page)?;
    cluster.take_down()
}

/// A reader with the pipeline's Dockerfile and a destination for backups. The shop's image stands in for the database's.
fn reader_with_checkout(cluster: &Cluster) -> Result<Reader<'_>> {
    let mut reader = Reader::new(cluster)?;
    let db = json!({"image": "db", "build": ".", "stop_signal": "SIGKILL"});
    overrides(&mut reader, json!({"web": {}, "db": db}))?;
    let stacks = Page::read("docs/guides/stacks.md")?;
    let dockerfile = stacks.file("Describe the application", "dockerfile")?;
    fs::write(reader.dir().join("Dockerfile"), dockerfile)?;
    reader.sh("echo Welcome >index.html; mkdir backups; echo backups >.dockerignore
        echo correct horse battery >pass; cat pass | starling backup set $PWD/backups --passphrase-file -")?;
    Ok(reader)
}

#[test]
fn staging() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = reader_with_checkout(&cluster)?;
    reader
        .completes(Page::read("docs/guides/pipeline.md")?.before("Create the pipeline's users")?)?;
    let printed = reader.sh("echo Hello >index.html
        DB_PASSWORD=apples starling stack deploy --build --atomic staging >/dev/null
        DB_PASSWORD=pears starling stack deploy --atomic prod
        starling service exec prod_web cat /www/index.html")?;
    has(
        &printed,
        "prod_web: the service keeps its image, because shop:latest on this manager was built by a deploy of stack staging",
    )?;
    has(&printed, "Welcome")?;
    cluster.take_down()
}

#[test]
fn a_pipeline_with_previews_staging_and_production() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = reader_with_checkout(&cluster)?;
    let page = Page::read("docs/guides/pipeline.md")?;
    fs::write(
        reader.dir().join("compose.yaml"),
        page.file("Test in staging", "yaml")?,
    )?;
    let workflow = page.file("Add the workflow", "yaml")?;
    reader.completes(page.starting_at("Create the pipeline's users")?)?;
    let client = cluster
        .host("m1")
        .binary()?
        .with_file_name("starling-client");
    reader.sh(&format!(
r#"starling tag busybox shared.invalid/busybox
           mkdir client; echo 'exec {} "$@"' >client/starling; chmod +x client/starling; tar -czf client.tar.gz client"#, client.display()))?;
    let scripts = Vec::from_iter(workflow.split("run: |\n").skip(1).map(|rest| {
        Vec::from_iter(rest.lines().take_while(|line| line.starts_with("        "))).join("\n")
    }));
    let [preview, remove, release] = &scripts[..] else {
        anyhow::bail!("{scripts:?}")
    };
    let job = |script: &str, user: &str| {
        reader.sh(&format!(
"unset DOCKER_HOST; export DB_PASSWORD=of-{user}; CLIENT_URL=file://$PWD/client.tar.gz RUNNER_TEMP=$(mktemp -dp $PWD) STACK=pr-7 KEY=$(base64 <~/.keys/{user}.tar)\n{script}"))
    };
    let page_of = |stack: &str| {
        reader.sh(&format!(
            "starling service exec {stack}_web cat /www/index.html"
        ))
    };

    job(release, "releases")?;
    reader.sh("echo Hello >index.html")?;
    has(&job(preview, "previews")?, "stack pr-7 is disposable")?;
    let password = "starling service exec pr-7_db cat /run/secrets/db-password";
    has(&reader.sh(password)?, "of-previews")?;
    has(&page_of("pr-7")?, "Hello")?;
    let refusal = job(release, "previews").err().map(|it| it.to_string());
    has(&refusal.unwrap_or_default(), "only for its own stacks")?;
    has(&page_of("prod")?, "Welcome")?;
    has(&job(remove, "previews")?, "Removing volume pr-7_data")?;
    let left = reader.sh("starling service ls; starling volume ls; starling secret ls")?;
    anyhow::ensure!(
        !left.contains("pr-7") && left.contains("prod_data"),
        "{left}"
    );
    has(&job(release, "releases")?, "backed up prod_data")?;
    let audit = reader.sh("starling audit --local")?;
    let is_build = |line: &str| line.contains("build.stack") && line.contains("pr-7");
    anyhow::ensure!(
        audit.lines().any(is_build) && !audit.contains("volume.backups"),
        "{audit}"
    );
    // Pruning spares what deployers' builds depend on.
    reader.sh("echo FROM scratch >Dockerfile; echo COPY pass / >>Dockerfile; starling build -t shared.invalid/base:1 .
         starling network prune -f; starling image prune -af
         starling network inspect starling-builds; starling image inspect shared.invalid/base:1")?;
    has(&page_of("prod")?, "Hello")?;
    has(&reader.sh("starling stack history prod")?, "releases")?;
    cluster.take_down()
}

#[test]
fn a_deployer_releases_what_staging_runs_after_a_backup() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let (reader, chat) = (quick_reader(&cluster)?, Webhook::start(&cluster)?);
    let says = |script: &str, text: &str| has(&reader.sh(script)?, text);
    let file = json!({"volumes": {"data": {}}, "services": {"web": {
        "build": ".", "volumes": ["data:/data"], "environment": ["PASSWORD"],
        "command": ["sh", "-c", "cp /www/index.html /data/schema; exec sleep 1d"],
        "deploy": {"update_config": {"monitor": "200ms"}},
    }}});
    build_shop(&reader, "unused", "first")?;
    fs::write(reader.dir().join("shop/compose.yaml"), file.to_string())?;
    reader.sh(&format!(
        "starling swarm update --api-port 2376 --name europe
         starling user create ci --role deployer --stack staging --stack prod --output ci.tar
         starling context import ci ci.tar
         cd shop; git init -q; git add .; git -c user.name=a -c user.email=a@a commit -qm 'Open the shop'
         for stack in prod bank; do starling stack deploy --build --atomic $stack; done
         starling notify add --releases --format slack {}
         echo second >www/index.html; starling stack deploy --build --atomic -m 'Greet again' staging
         git checkout .",
        chat.url()
    ))?;
    let deploy = "PASSWORD=sesame starling --context ci stack deploy -c shop/compose.yaml --atomic prod --backup --images-from";
    let schema = "starling service exec prod_web cat /data/schema";
    says(&format!("! {deploy} bank"), "no services that you can see")?;
    says(&format!("! {deploy} staging"), "no service was changed")?;
    says(schema, "first")?;

    reader.sh("mkdir backups; echo correct horse battery >pass; cat pass | starling backup set $PWD/backups --passphrase-file -")?;
    says(&format!("{deploy} staging"), "backed up prod_data")?;
    says(schema, "second")?;
    says("starling volume backup cat prod_data schema", "first")?;
    says(&format!("{deploy} staging"), "prod_web is up to date")?;
    let commit = reader.sh("git -C shop rev-parse HEAD")?;
    let line = format!("commit {commit:.12} (dirty): Greet again");
    says("starling stack history prod", &line)?;
    says(
        "starling stack history prod",
        &format!("commit {commit:.12}: Open the shop"),
    )?;
    let sent = chat.wait_for("of stack prod")?.body;
    has(&sent, "Releases of Starling swarm europe")?;
    has(
        &sent,
        &format!("a deploy by ci, has succeeded; {line}; prod_web: new image, variables"),
    )?;
    anyhow::ensure!(!sent.contains("sesame"), "{sent}");

    reader.sh("starling service update -d --mount-add src=prod_data,dst=/other bank_web")?;
    for volume in ["bank_data", "prod_data", "none"] {
        says(
            &format!("! starling --context ci volume backup create {volume}"),
            "only an admin",
        )?;
    }
    cluster.take_down()
}

#[test]
fn updates_and_canaries() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let mut reader = quick_reader(&cluster)?;
    overrides(&mut reader, json!({"web": {}}))?;
    for version in 1..=4 {
        build_shop(&reader, &format!("shop:{version}"), "Welcome")?;
    }
    reader.completes(Page::read("docs/guides/updates.md")?)?;
    cluster.take_down()
}

/// `/dev/zero` and `/dev/full` stand in for two cards.
#[test]
fn devices() -> Result<()> {
    let specs = tempfile::tempdir()?;
    let card = |(number, file): (usize, &str)| {
        let node = json!({"path": format!("/dev/nvidia{number}"), "hostPath": file});
        json!({"name": number.to_string(), "containerEdits": {"deviceNodes": [node]}})
    };
    let cards = [(0, "/dev/zero"), (1, "/dev/full")].map(card);
    let file = json!({"cdiVersion": "0.7.0", "kind": "nvidia.com/gpu", "devices": cards});
    fs::write(specs.path().join("nvidia.json"), file.to_string())?;
    let flag = format!("--cdi-spec-dir={}", specs.path().display());
    let cluster = Cluster::builder().daemon_args(&[&flag]).start()?;
    quick_reader(&cluster)?.completes(Page::read("docs/reference/devices.md")?)?;
    cluster.take_down()
}
