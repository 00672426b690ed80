//! The channel on which images travel between real nodes. Needs root.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::service::{Service, settled};
use cluster_tests::hosts::{Cluster, Story, eventually, rootfs_tar};
use serde_json::json;
use test_support::DEADLINE;

/// The speed of the worker's link, at which the image takes 5 s.
const MBIT: u32 = 8;
/// A session is lost if a packet is not acknowledged within this time.
const MAX_DELAY: Duration = Duration::from_millis(800);

#[test]
fn an_image_reaches_a_node_with_a_slow_link_and_no_port() -> Result<()> {
    let story = Story::begin("transfers");
    let cluster = story.step("a worker starts although its port is taken", || {
        // The daemon binds the port of its metrics first.
        let taken = ["--metrics-addr", ":2378"];
        let builder = Cluster::builder().workers(1).without_image();
        builder.host_args("w1", &taken).start()
    })?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    story.step("info and the doctor report it", || {
        eventually("the warnings", DEADLINE, || {
            let info = worker.api().get("/info")?.to_string();
            let doctor = manager.try_cli(&["swarm", "doctor"])?.stdout;
            for said in [info, String::from_utf8(doctor)?] {
                ensure!(said.contains("cannot listen on TCP port 2378"), "{said}");
            }
            Ok(())
        })
    })?;
    story.step("a transfer leaves room for heartbeats", || {
        std::fs::write(manager.dir().join("root.tar"), rootfs_tar()?)?;
        let import = "head -c 3000000 /dev/urandom >random; tar -rf root.tar random
                      docker import - built:1 <root.tar";
        let image = format!("/images/{}/json", sh(manager, import)?);
        worker.slow_down(MBIT)?;
        Service::named("web")
            .with("/TaskTemplate/ContainerSpec/Image", json!("built:1"))
            .constraint("node.role==worker")
            .create(&manager.api())?;
        let mut longest = 0;
        eventually("the worker has the image", DEADLINE, || {
            longest = longest.max(worker.queued()?);
            worker.api().get(&image)
        })?;
        let delay = Duration::from_micros(longest * 8 / u64::from(MBIT));
        eprintln!("the longest queue was {delay:?}");
        ensure!(delay < MAX_DELAY, "packets waited for {delay:?}");
        settled(&manager.api(), "web", 1, DEADLINE).map(drop)
    })?;
    eventually("the leader lists the worker's problem", DEADLINE, || {
        let list = manager.api().get("/swarm/problems")?.to_string();
        ensure!(list.contains("on w1, other nodes cannot get"), "{list}");
        Ok(())
    })?;
    cluster.take_down()
}
