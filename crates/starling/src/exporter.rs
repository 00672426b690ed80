//! The listener of `metrics-addr`, and the components that write to its page.

use crate::host::Host;
use api::backend::Host as _;
use engine::Engine;
use metrics::Labels;
use node::Swarm;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// The container labels that become labels of series. Others may hold secrets, and would multiply the page's size.
const SHOWN_LABELS: [&str; 8] = [
    "com.docker.compose.project",
    "com.docker.compose.service",
    "com.docker.stack.namespace",
    executor::NODE_ID_LABEL,
    executor::SERVICE_ID_LABEL,
    executor::SERVICE_NAME_LABEL,
    executor::TASK_ID_LABEL,
    executor::TASK_NAME_LABEL,
];

/// The delay before the address is tried again.
const LISTEN_RETRY: Duration = Duration::from_secs(2);

/// Listens on a host and a port. An empty host means all addresses.
///
/// It waits for a port that is in use, or an address that the host does not have yet: a daemon that refused to start
/// would cost the host its tasks.
async fn listen((host, port): (String, u16)) -> TcpListener {
    let address = format!("{host}:{port}");
    let mut warned = false;
    loop {
        let listener = if host.is_empty() {
            // The second is for kernels without IPv6.
            let all: [IpAddr; 2] = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
            TcpListener::bind(&all.map(|ip| SocketAddr::new(ip, port))[..]).await
        } else {
            TcpListener::bind(&address).await
        };
        match listener {
            Ok(listener) => {
                tracing::info!(address, "serving metrics");
                return listener;
            }
            Err(error) if !std::mem::replace(&mut warned, true) => {
                tracing::warn!(address, %error, "cannot listen on metrics-addr; free the port or choose another address");
            }
            Err(_) => {}
        }
        tokio::time::sleep(LISTEN_RETRY).await;
    }
}

/// Serves the metrics at `address` until the daemon exits.
pub(crate) fn start(address: (String, u16), host: &Host, engine: Engine, swarm: Swarm) {
    let (info, started) = (host.info(), node::unix_nanos() / 1_000_000_000);
    let about = Labels::of([
        ("architecture", info.architecture.as_str()),
        ("daemon_id", &info.id),
        ("graphdriver", &info.driver),
        ("kernel", &info.kernel_version),
        ("os", &info.operating_system),
        ("os_type", &info.os_type),
        ("os_version", &info.os_version),
        ("version", &info.server_version),
    ]);
    let (cpus, memory) = (info.ncpu, info.mem_total);
    let disk_space = host.disk_space.clone();
    let routing = host.routing.clone();
    let collect = move |page: &mut metrics::Page| {
        let mut info = page.gauges("engine_daemon_engine_info", "The daemon and its host");
        info.add(&about, 1);
        page.gauge("engine_daemon_engine_cpus_cpus", "The host's CPUs", cpus);
        page.gauge(
            "engine_daemon_engine_memory_bytes",
            "The host's memory",
            memory,
        );
        page.gauge(
            "process_start_time_seconds",
            "When the daemon started",
            started,
        );
        page.gauge("machine_cpu_cores", "The host's CPUs", cpus);
        page.gauge("machine_memory_bytes", "The host's memory", memory);
        disk_space.write_metrics(page);
        swarm.write_metrics(page);
        routing.write_metrics(page);
        engine.write_metrics(page, &SHOWN_LABELS);
    };
    isolation::plain::spawn(async move { metrics::serve(listen(address).await, collect).await });
}
