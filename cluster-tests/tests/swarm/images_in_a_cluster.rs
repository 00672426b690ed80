//! Images between a real registry (Debian's `docker-registry`, on one of the hosts) and the hosts of a cluster.
//! Needs root, docker-registry, skopeo and Docker's command line.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{
    Service, force_update, settled, summary, tasks, update, update_over,
};
use cluster_tests::hosts::{Api, Background, Cluster, Host, Story, eventually, rootfs_tar};
use hyper::Method;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The registry of these tests runs on `m1`.
const REGISTRY: &str = "10.211.0.11:5000";
/// Long enough to tell a delayed retry from an immediate one.
const RESTART_DELAY: Duration = Duration::from_secs(1);

#[test]
fn images_come_from_a_registry() -> Result<()> {
    let story = Story::begin("images in a cluster");
    let cluster = story.step("1 manager with a registry, 2 workers, no image", || {
        Cluster::builder()
            .workers(2)
            .without_image()
            .ask_registries()
            .daemon_args(&["--insecure-registry", REGISTRY])
            .start()
    })?;
    let registry = story.step("a registry runs", || start_registry(cluster.host("m1")))?;
    type Step = fn(&Cluster, &Api) -> Result<()>;
    let steps: [(&str, Step); 5] = [
        ("by tag, pulled by each host", by_tag),
        ("by digest, pulled by each host", by_digest),
        ("Docker's command line pins the digest", pinned_by_docker),
        ("a missing image", an_absent_image),
        ("pull, save, load, and half a tar", pull_save_load),
    ];
    let api = cluster.host("m1").api();
    for (what, step) in steps {
        story.step(what, || step(&cluster, &api))?;
    }
    story.step("without the registry, the local tag is used", || {
        registry.stop()?;
        the_registry_is_gone(&cluster, &api)
    })?;
    cluster.take_down()
}

fn start_registry(host: &Host) -> Result<Background> {
    let config = host.dir().join("registry.json");
    let storage = host.dir().join("registry");
    let text = json!({
        "version": "0.1",
        "log": {"level": "warn"},
        "storage": {"filesystem": {"rootdirectory": storage}},
        "http": {"addr": REGISTRY},
    });
    // The registry reads YAML, which is a superset of JSON.
    fs::write(&config, text.to_string())?;
    let command = ["docker-registry", "serve", &config.display().to_string()];
    let registry = host.run("registry", &command)?;
    let address = REGISTRY.parse()?;
    eventually("the registry listens", DEADLINE, || {
        ensure!(
            registry.runs(),
            "the registry exited:\n{}",
            registry.output()
        );
        let connect = || Ok(std::net::TcpStream::connect_timeout(&address, DEADLINE)?);
        host.in_network(connect).map(drop)
    })?;
    Ok(registry)
}

/// An image whose `/etc/marker` holds this text, as a rootfs tar.
fn rootfs_marked(marker: &str) -> Result<Vec<u8>> {
    /// Two empty blocks end a tar.
    const END_BYTES: usize = 1024;
    let mut rootfs = rootfs_tar()?;
    rootfs.truncate(rootfs.len() - END_BYTES);
    let mut tar = tar::Builder::new(rootfs);
    let mut header = tar::Header::new_gnu();
    header.set_size(marker.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, "etc/marker", marker.as_bytes())?;
    Ok(tar.into_inner()?)
}

/// Creates an image, pushes it to the registry and removes it from the daemon. Returns its digest in the registry.
fn publish(cluster: &Cluster, name: &str, marker: &str) -> Result<String> {
    let host = cluster.host("m1");
    host.api().upload(
        "/images/create?fromSrc=-&repo=seed&tag=1",
        rootfs_marked(marker)?,
    )?;
    let archive = host.dir().join("seed.tar");
    let digest = host.dir().join("seed.digest");
    host.docker(&["image", "save", "-o", &path_string(&archive), "seed:1"])?;
    let output = host.exec(&[
        "skopeo",
        "--insecure-policy",
        "copy",
        "--dest-tls-verify=false",
        "--digestfile",
        &path_string(&digest),
        &format!("docker-archive:{}", archive.display()),
        &format!("docker://{REGISTRY}/{name}"),
    ])?;
    ensure!(
        output.status.success(),
        "skopeo: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    host.api().delete("/images/seed:1")?;
    Ok(fs::read_to_string(digest)?.trim().to_owned())
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}

fn marker_service(name: &str, image: &str) -> Service {
    Service::named(name)
        .replicas(3)
        .runs("echo $(cat /etc/marker); trap 'exit 0' TERM; sleep 1000000 & wait")
        .with("/TaskTemplate/ContainerSpec/Image", json!(image))
        .updates("stop-first", 0)
}

/// Checks that each host has the image with this digest, and that each task printed this marker.
fn on_every_host(cluster: &Cluster, service: &str, digest: &str, marker: &str) -> Result<()> {
    let api = cluster.host("m1").api();
    let serving = settled(&api, service, 3, DEADLINE)?;
    has_image_everywhere(cluster, digest)?;
    for task in &serving {
        let id = task["ID"].as_str().context("no ID")?;
        eventually("a task prints its marker", DEADLINE, || {
            let path = format!("/tasks/{id}/logs?stdout=1&stderr=1");
            let log = api.send(Method::GET, &path, None)?.text();
            ensure!(log.contains(marker), "no {marker} in {log:?}");
            Ok(())
        })?;
    }
    Ok(())
}

fn has_image_everywhere(cluster: &Cluster, digest: &str) -> Result<()> {
    for host in cluster.hosts() {
        let images = host.api().get("/images/json")?;
        ensure!(
            images.to_string().contains(digest),
            "{} has no {digest}: {images}",
            host.name()
        );
    }
    Ok(())
}

fn by_tag(cluster: &Cluster, api: &Api) -> Result<()> {
    let first = publish(cluster, "app:1", "marker-one")?;
    for host in cluster.hosts() {
        ensure!(host.api().get("/images/json")? == json!([]));
    }
    marker_service("app", &format!("{REGISTRY}/app:1")).create(api)?;
    on_every_host(cluster, "app", &first, "marker-one")?;
    // The tag moves, and an unpinned service gets the new image.
    let second = publish(cluster, "app:1", "marker-two")?;
    ensure!(first != second);
    // A daemon does not resolve a tag again for a few seconds, so this may take more than one update.
    eventually("the tag's new image runs", DEADLINE, || {
        force_update(api, "app")?;
        ensure!(update_over(api, "app", DEADLINE)? == "completed");
        has_image_everywhere(cluster, &second)
    })?;
    on_every_host(cluster, "app", &second, "marker-two")
}

fn by_digest(cluster: &Cluster, api: &Api) -> Result<()> {
    let digest = publish(cluster, "other:1", "marker-other")?;
    let image = format!("{REGISTRY}/other@{digest}");
    marker_service("other", &image).create(api)?;
    on_every_host(cluster, "other", &digest, "marker-other")?;
    // A digest that the registry lacks does not fall back to another image of the same name.
    let absent = format!("{REGISTRY}/other@sha256:{}", "0".repeat(64));
    update(api, "other", |spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(absent);
        spec["UpdateConfig"]["Parallelism"] = json!(1);
    })?;
    ensure!(update_over(api, "other", DEADLINE)? == "paused");
    ensure!(
        summary(api, "other")?.contains("No such image"),
        "{}",
        summary(api, "other")?
    );
    api.delete("/services/other").map(drop)
}

fn pinned_by_docker(cluster: &Cluster, api: &Api) -> Result<()> {
    let image = format!("{REGISTRY}/pinned:1");
    let digest = publish(cluster, "pinned:1", "marker-pinned")?;
    let distribution = api.get(&format!("/distribution/{image}/json"))?;
    ensure!(
        distribution["Descriptor"]["digest"] == digest,
        "{distribution}"
    );
    ensure!(
        distribution["Descriptor"]["size"]
            .as_u64()
            .is_some_and(|size| size > 0),
        "{distribution}"
    );
    ensure!(
        distribution["Platforms"][0]["os"] == "linux",
        "{distribution}"
    );
    let host = cluster.host("m1");
    host.docker(&[
        "service",
        "create",
        "-d",
        "--name",
        "pinned",
        "--restart-delay",
        "100ms",
        &image,
        "sh",
        "-c",
        "trap 'exit 0' TERM; sleep 1000000 & wait",
    ])?;
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
    let pinned = host.docker(&["service", "inspect", "--format", format, "pinned"])?;
    ensure!(pinned == format!("{image}@{digest}"), "{pinned}");
    settled(api, "pinned", 1, DEADLINE)?;
    let listed = host.docker(&["service", "ls", "--format", "{{.Image}}"])?;
    ensure!(listed.contains(&image) && !listed.contains('@'), "{listed}");
    // A request for a missing image fails immediately, naming the registry and the image.
    let absent = format!("/distribution/{REGISTRY}/absent:1/json");
    let reply = api.send(Method::GET, &absent, None)?;
    ensure!(
        reply.status >= 400 && reply.message().contains("absent"),
        "{}: {}",
        reply.status,
        reply.message()
    );
    api.delete("/services/pinned").map(drop)
}

fn an_absent_image(cluster: &Cluster, api: &Api) -> Result<()> {
    let image = format!("{REGISTRY}/absent:1");
    let delay = cluster_tests::hosts::service::nanoseconds(RESTART_DELAY);
    Service::named("absent")
        .with("/TaskTemplate/ContainerSpec/Image", json!(image))
        .with("/TaskTemplate/RestartPolicy/Delay", json!(delay))
        .create(api)?;
    let tried = eventually("four tasks were rejected", DEADLINE, || {
        let mut tasks = tasks(api, "absent")?;
        tasks.retain(|task| task["Status"]["State"] == "rejected");
        ensure!(tasks.len() >= 4, "{}", summary(api, "absent")?);
        Ok::<_, anyhow::Error>(tasks)
    })?;
    let mut at: Vec<f64> = tried.iter().map(rejected_at).collect::<Result<_>>()?;
    at.sort_by(f64::total_cmp);
    // The second task is prepared during its delay; each later one waits for the delay of the one before. A slow
    // registry delays the second and shortens the next gap, so check the sum of two gaps against less than two delays.
    ensure!(
        at[3] - at[1] >= RESTART_DELAY.as_secs_f64() * 1.5,
        "tried again too soon, at {at:?}:\n{}",
        summary(api, "absent")?
    );
    let host = cluster.host("m1");
    for listed in [
        host.docker(&["service", "ps", "--no-trunc", "absent"])?,
        host.cli(&["service", "ps", "--no-trunc", "absent"])?,
    ] {
        ensure!(
            listed.contains("Rejected") && listed.contains(&format!("No such image: {image}")),
            "{listed}"
        );
    }
    // The service runs as soon as the image is pushed.
    publish(cluster, "absent:1", "marker-late")?;
    settled(api, "absent", 1, DEADLINE)?;
    api.delete("/services/absent").map(drop)
}

/// Seconds since midnight. A run across midnight yields a gap of hours, which the test tolerates.
fn rejected_at(task: &Value) -> Result<f64> {
    let text = task["Status"]["Timestamp"].as_str().context("no time")?;
    let clock = text.split(['T', 'Z']).nth(1).context("no time of day")?;
    clock.split(':').try_fold(0.0, |sum, part| {
        Ok(sum * 60.0 + part.parse::<f64>().context("no number")?)
    })
}

fn pull_save_load(cluster: &Cluster, _: &Api) -> Result<()> {
    let (image, host) = (format!("{REGISTRY}/spare:1"), cluster.host("w1"));
    let digest = publish(cluster, "spare:1", "marker-spare")?;
    let printed = host.docker(&["pull", &image])?;
    ensure!(
        printed.contains(&format!("Digest: {digest}"))
            && printed.contains(&format!("Status: Downloaded newer image for {image}")),
        "{printed}"
    );
    let printed = host.docker(&["pull", &image])?;
    ensure!(
        printed.contains(&format!("Status: Image is up to date for {image}")),
        "{printed}"
    );
    let absent = host.try_docker(&["pull", &format!("{REGISTRY}/spare:2")])?;
    let printed = String::from_utf8_lossy(&absent.stderr).into_owned();
    ensure!(
        !absent.status.success() && printed.contains("spare:2"),
        "{printed}"
    );

    let id = |image: &str| host.docker(&["image", "inspect", "--format", "{{.Id}}", image]);
    // The HTTP status also reports the error, for clients that ignore the body.
    let path = format!("/images/create?fromImage={REGISTRY}/spare&tag=2");
    let reply = host.api().send(Method::POST, &path, None)?;
    ensure!(reply.status == 404, "{}: {}", reply.status, reply.text());
    publish(cluster, "spare:3", "marker-third")?;
    host.docker(&["pull", "--all-tags", &format!("{REGISTRY}/spare")])?;
    host.docker(&["image", "rm", &format!("{REGISTRY}/spare:3")])?;

    let (before, archive) = (id(&image)?, host.dir().join("spare.tar"));
    host.docker(&["image", "save", "-o", &path_string(&archive), &image])?;
    host.docker(&["image", "rm", &image])?;
    ensure!(id(&image).is_err(), "the image still exists");
    let listed = host.api().get("/images/json")?;
    half_a_tar(host, &archive)?;
    ensure!(
        host.api().get("/images/json")? == listed,
        "half a tar changed something"
    );
    let printed = host.docker(&["image", "load", "-i", &path_string(&archive)])?;
    ensure!(
        printed.contains(&format!("Loaded image: {image}")),
        "{printed}"
    );
    ensure!(
        id(&image)? == before,
        "the image changed between save and load"
    );
    Ok(())
}

fn half_a_tar(host: &Host, archive: &Path) -> Result<()> {
    let half: PathBuf = host.dir().join("half.tar");
    let whole = fs::read(archive)?;
    fs::write(&half, &whole[..whole.len() / 2])?;
    for refused in [
        host.try_docker(&["image", "load", "-i", &path_string(&half)])?,
        host.try_cli(&["image", "load", "-i", &path_string(&half)])?,
    ] {
        let printed = String::from_utf8_lossy(&refused.stderr).into_owned();
        ensure!(
            !refused.status.success() && !printed.is_empty(),
            "half a tar was loaded: {printed}"
        );
    }
    Ok(())
}

fn the_registry_is_gone(cluster: &Cluster, api: &Api) -> Result<()> {
    force_update(api, "app")?;
    ensure!(
        update_over(api, "app", DEADLINE)? == "completed",
        "{}",
        summary(api, "app")?
    );
    let digest = api.get(&format!("/images/{REGISTRY}/app:1/json"))?["RepoDigests"][0].clone();
    let digest = digest.as_str().and_then(|text| text.split('@').nth(1));
    on_every_host(cluster, "app", digest.context("no digest")?, "marker-two")?;
    // An image that is not on the host either is still rejected with a reason.
    let image = format!("{REGISTRY}/nowhere:1");
    Service::named("nowhere")
        .with("/TaskTemplate/ContainerSpec/Image", json!(image))
        .create(api)?;
    eventually("the task is rejected", DEADLINE, || {
        let printed = summary(api, "nowhere")?;
        ensure!(
            printed.contains("rejected") && printed.contains(&image),
            "{printed}"
        );
        Ok(())
    })
}
