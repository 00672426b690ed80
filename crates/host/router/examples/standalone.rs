//! The router without a swarm, for benchmarks and conformance suites.
//!
//!     standalone HTTP-PORT HTTPS-PORT BUNDLE.pem ROUTES [THREADS]
//!
//! It listens on 127.0.0.1. The bundle has a certificate chain and its key, which serve all https routes. Each line of
//! ROUTES has the value of a route's label, without spaces, and then the addresses of its tasks:
//!
//!     https://shop.test,port=8000 127.0.0.2 127.0.0.3
//!
//! It prints `ready` once it serves, and then the access log.

use model::route::{Route, RouteSecret};
use model::routing::{Backends, RoutedService, RouterUpdate, RoutingItem};
use model::secret_or_config::SecretOrConfigData;
use model::{SecretOrConfig, SecretOrConfigKind, SecretOrConfigSpec};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use router::{Limits, Server};
use std::error::Error;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;

const BUNDLE: &str = "bundle";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [http, https, bundle, routes, threads @ ..] = &arguments[..] else {
        return Err("usage: standalone HTTP-PORT HTTPS-PORT BUNDLE.pem ROUTES [THREADS]".into());
    };
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    // The default keeps a descriptor for a task's connection beside each client's, which idle clients do not need.
    let mut limits = Limits {
        connections: usize::try_from(most)?,
        // A benchmark's clients all have one address.
        client_requests: usize::MAX,
        ..Limits::default()
    };
    if let Some(threads) = threads.first() {
        limits.threads = threads.parse()?;
    }
    let update = update(std::fs::read(bundle)?, &std::fs::read_to_string(routes)?)?;
    let server = Server::with_limits(
        vec![listen(http)?],
        vec![listen(https)?],
        Box::new(std::io::stdout()),
        limits,
    )?;
    if let Some(problem) = server.apply(update).pop() {
        return Err(problem.into());
    }
    println!("ready");
    loop {
        std::thread::park();
    }
}

fn listen(port: &str) -> Result<TcpListener, Box<dyn Error>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.parse()?))?;
    // The kernel lowers it to `net.core.somaxconn`.
    socket2::SockRef::from(&listener).listen(i32::MAX)?;
    Ok(listener)
}

fn update(bundle: Vec<u8>, routes: &str) -> Result<RouterUpdate, Box<dyn Error>> {
    let mut update = RouterUpdate::default();
    let spec = SecretOrConfigSpec {
        data: SecretOrConfigData(bundle.into()),
        ..SecretOrConfigSpec::default()
    };
    update
        .routing
        .put
        .push(RoutingItem::Secret(Arc::new(SecretOrConfig {
            id: BUNDLE.into(),
            kind: SecretOrConfigKind::Secret,
            meta: model::Meta::default(),
            spec: Arc::new(spec),
        })));
    for (line, number) in routes.lines().zip(1..) {
        let mut words = line.split_whitespace();
        let Some(text) = words.next() else { continue };
        let mut route = Route::parse("", text)?;
        route.cert = route.https.then(|| RouteSecret {
            name: BUNDLE.into(),
            id: Some(BUNDLE.into()),
        });
        let name = format!("line-{number}");
        let tasks = words.map(|word| word.parse().map(|address| (word.into(), address)));
        update.backends.push(Backends {
            service: name.as_str().into(),
            tasks: tasks.collect::<Result<_, _>>()?,
            expects_task: false,
        });
        let service = RoutedService {
            stack: String::new(),
            id: name.as_str().into(),
            name,
            routes: vec![route],
            canaries: Vec::new(),
            upstreams: Vec::new(),
        };
        update
            .routing
            .put
            .push(RoutingItem::Service(Arc::new(service)));
    }
    Ok(update)
}
