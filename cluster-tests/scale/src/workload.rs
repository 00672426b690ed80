//! The services of the measured swarm.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Api, eventually};
use hyper::Method;
use model::image::SHARE_LABEL;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The replicas of ten services in turn: most services are small, and most tasks belong to large ones.
const REPLICAS: [usize; 10] = [200, 2, 3, 5, 10, 10, 20, 50, 200, 500];
/// With networks, one in so many services publishes a port. These have a fifth of all tasks, which every host must know.
const PUBLISHING_EVERY: usize = 10;
/// The clients that create services at the same time.
const CLIENTS: usize = 100;
/// Docker's status for a name that is in use.
const CONFLICT: u16 = 409;

/// The replicas of each service, which add up to `tasks`.
pub(crate) fn replicas(tasks: usize) -> Vec<usize> {
    let mut left = tasks;
    let sizes = REPLICAS.into_iter().cycle().map_while(|size| {
        let size = size.min(left);
        left -= size;
        (size > 0).then_some(size)
    });
    sizes.collect()
}

pub(crate) fn name(number: usize) -> String {
    format!("service-{number}")
}

/// A service with as many settings as those of a typical stack have.
pub(crate) fn spec(name: &str, replicas: usize) -> Value {
    let settings = (0..8).map(|number| format!("SETTING_{number}=a value for {name}"));
    json!({
        "Name": name,
        // There is no registry, from which the managers would otherwise pull each image.
        "Labels": {"team": "shop", "tier": "backend", SHARE_LABEL: "false"},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": format!("localhost:5000/shop/{name}:1.0@sha256:{}", "5".repeat(64)),
                "Args": ["serve", "--port", "8080"],
                "Env": settings.collect::<Vec<_>>(),
                "Labels": {"team": "shop"},
            },
            "Resources": {
                "Reservations": {"NanoCPUs": 10_000_000, "MemoryBytes": 64 << 20},
                "Limits": {"MemoryBytes": 512 << 20},
            },
            "Placement": {"Constraints": ["node.role==worker"]},
        },
    })
}

/// Creates an object. An attempt that an election interrupted may have done so already.
pub(crate) fn create(api: &Api, kind: &str, spec: &Value, limit: Duration) -> Result<()> {
    eventually(&format!("{} is created", spec["Name"]), limit, || {
        let reply = api.send_json(Method::POST, &format!("/{kind}/create"), spec)?;
        let exists = reply.status < 300 || reply.status == CONFLICT;
        ensure!(exists, "status {}: {}", reply.status, reply.message());
        Ok(())
    })
}

/// Creates all services, as fast as the swarm accepts them.
pub(crate) fn deploy(api: &Api, replicas: &[usize], networks: bool, limit: Duration) -> Result<()> {
    let began = Instant::now();
    let client = |first: usize| -> Result<()> {
        for (number, replicas) in replicas.iter().enumerate().skip(first).step_by(CLIENTS) {
            let name = name(number);
            ensure!(
                began.elapsed() < limit,
                "waited {limit:?} for: all services are accepted; {name} is next"
            );
            let mut service = spec(&name, *replicas);
            if networks {
                create(api, "networks", &network(&name, number), limit)?;
                service["TaskTemplate"]["Networks"] = json!([{"Target": name}]);
                if number % PUBLISHING_EVERY == 0 {
                    service["EndpointSpec"] = json!({"Ports": [{"TargetPort": 8080}]});
                }
            }
            create(api, "services", &service, limit)?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS)
            .map(|first| scope.spawn(move || client(first)))
            .collect();
        let mut clients = clients.into_iter();
        clients.try_for_each(|client| client.join().ok().context("a client panicked")?)
    })
}

/// A /22 holds the largest service. The subnets begin at 10.1.0.0, above that of the ingress network.
fn network(name: &str, number: usize) -> Value {
    let subnet = format!("10.{}.{}.0/22", 1 + number / 64, number % 64 * 4);
    json!({"Name": name, "Driver": "overlay", "IPAM": {"Config": [{"Subnet": subnet}]}})
}
