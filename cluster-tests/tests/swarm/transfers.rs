//! The channel on which images travel between real nodes. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Story, eventually, rootfs_tar};
use serde_json::json;
use test_support::DEADLINE;

#[test]
fn an_image_reaches_a_node_that_cannot_listen() -> Result<()> {
    let story = Story::begin("transfers");
    let cluster = story.step("a worker starts although its port is taken", || {
        // The daemon binds the port of its metrics first.
        let taken = ["--metrics-addr", ":2378"];
        let builder = Cluster::builder().workers(1).without_image();
        builder.host_args("w1", &taken).start()
    })?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    story.step("info reports it", || {
        eventually("the warning", DEADLINE, || {
            let warnings = worker.api().get("/info")?.to_string();
            let text = "cannot listen on TCP port 2378";
            ensure!(warnings.contains(text), "{warnings}");
            Ok(())
        })
    })?;
    story.step("it fetches an image from the manager", || {
        std::fs::write(manager.dir().join("root.tar"), rootfs_tar()?)?;
        sh(manager, "docker import - built:1 <root.tar")?;
        Service::named("web")
            .with("/TaskTemplate/ContainerSpec/Image", json!("built:1"))
            .constraint("node.role==worker")
            .create(&manager.api())?;
        settled(&manager.api(), "web", 1, DEADLINE).map(drop)
    })?;
    cluster.take_down()
}
