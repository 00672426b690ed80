//! Measures the data plane: connection time with few and with many services, the time to add and remove one backend,
//! and the time to attach a hundred containers concurrently.
//!
//! `cargo run --release -p network --example plane_load`, as root

use ipnet::{IpNet, Ipv4Net};
use model::network::{
    Attachment, Fact, FactKey, MemberFact, Network, NetworkSpec, ServiceFact, Subnet,
};
use model::service::EndpointMode;
use network::{DataPlane, Joining, Settings};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use std::collections::BTreeMap;
use std::error::Error;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

type Failure = Box<dyn Error + Send + Sync>;
type Facts = BTreeMap<FactKey, Fact>;

const SERVICES: [u32; 3] = [1, 1_000, 10_000];
/// The number of containers on the host at the same time.
const CONTAINERS: u32 = 100;
const RUNS: usize = 5;
const CONNECTIONS: usize = 500;
const NETWORK: &str = "net1";
const HOSTS: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 99, 0, 1), Ipv4Addr::new(10, 99, 0, 2)];

fn main() -> Result<(), Failure> {
    isolate_process()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let plane = DataPlane::open(Settings {
            dir: std::env::temp_dir().join("networks"),
            node: "node0".into(),
            tunnel: Arc::new(|| Some(HOSTS[0].into())),
            keeper: None,
        });
        let plane = plane.await?;
        for count in SERVICES {
            among(&plane, count).await?;
        }
        for at_once in [false, true] {
            join(&plane, at_once).await?;
        }
        Ok(())
    })
}

/// Isolates this process from the machine's network and gives it a private `/tmp`. Both vanish when it exits.
fn isolate_process() -> Result<(), Failure> {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?;
    let (none, tmpfs) = (None::<&str>, Some("tmpfs"));
    mount(none, "/", none, MsFlags::MS_PRIVATE | MsFlags::MS_REC, none)?;
    mount(tmpfs, &std::env::temp_dir(), tmpfs, MsFlags::empty(), none)?;
    let uplink = format!("address add {}/24 dev eth0", HOSTS[0]);
    for change in [
        "link set lo up",
        "link add eth0 type veth peer name wire",
        &uplink,
        "link set eth0 up",
        "link set wire up",
    ] {
        let done = Command::new("ip").args(change.split(' ')).status()?;
        assert!(done.success(), "ip {change}");
    }
    Ok(())
}

/// Measures with `count` services on one network, each with one backend. The first service's backend is local.
async fn among(plane: &DataPlane, count: u32) -> Result<(), Failure> {
    let mut facts = network();
    for number in 0..count {
        add(&mut facts, service(number));
        add(&mut facts, backend(number, number, usize::from(number > 0)));
    }
    let client = count;
    add(&mut facts, backend(client, u32::MAX, 0));
    plane.apply([all(&facts)]).await?;
    let server = plane.attach(&joining(0)).await?;
    let client = plane.attach(&joining(client)).await?;

    let server = inside(&server, || Ok(TcpListener::bind((address(2, 0), 80))?))?;
    let answers = std::thread::spawn(move || server.incoming().take(CONNECTIONS).for_each(drop));
    let times = inside(&client, || {
        let at = SocketAddr::new(address(1, 0), 80);
        let connect = |_| {
            let begin = Instant::now();
            TcpStream::connect(at)?;
            Ok(begin.elapsed())
        };
        (0..CONNECTIONS).map(connect).collect()
    })?;
    answers.join().expect("a server that accepts");
    println!("{count} services: a connection takes {}", spread(times));

    come_and_go(
        plane,
        backend(count + 1, 0, 1),
        &format!("{count} services"),
    )
    .await?;
    Ok(plane.clear().await?)
}

/// Attaches containers to one network, sequentially or concurrently.
async fn join(plane: &DataPlane, at_once: bool) -> Result<(), Failure> {
    let mut facts = network();
    add(&mut facts, service(0));
    for number in 0..CONTAINERS {
        add(&mut facts, backend(number, 0, 0));
    }
    plane.apply([all(&facts)]).await?;
    let begin = Instant::now();
    if at_once {
        let attach = |number| {
            let plane = plane.clone();
            tokio::spawn(async move { plane.attach(&joining(number)).await })
        };
        let all: Vec<_> = (0..CONTAINERS).map(attach).collect();
        for one in all {
            one.await??;
        }
    } else {
        for number in 0..CONTAINERS {
            plane.attach(&joining(number)).await?;
        }
    }
    let how = if at_once {
        "at once"
    } else {
        "one after the other"
    };
    println!(
        "{CONTAINERS} containers join {how} in {:?}",
        begin.elapsed()
    );
    let all = format!("{CONTAINERS} containers");
    come_and_go(plane, backend(CONTAINERS + 1, 0, 1), &all).await?;
    Ok(plane.clear().await?)
}

/// Repeatedly adds and removes one backend.
async fn come_and_go(plane: &DataPlane, one: Fact, among: &str) -> Result<(), Failure> {
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for _ in 0..RUNS {
        let add = news(vec![one.clone()], Vec::new());
        let remove = news(Vec::new(), vec![one.key()]);
        for (news, times) in [(add, &mut added), (remove, &mut removed)] {
            let begin = Instant::now();
            plane.apply([news]).await?;
            times.push(begin.elapsed());
        }
    }
    println!("{among}: one more backend takes {}", spread(added));
    println!("{among}: one backend less takes {}", spread(removed));
    Ok(())
}

/// An incremental update from the leader.
fn news(put: Vec<Fact>, removed: Vec<FactKey>) -> model::network::Facts {
    model::network::Facts {
        put,
        removed,
        ..model::network::Facts::default()
    }
}

fn all(facts: &Facts) -> model::network::Facts {
    model::network::Facts {
        complete: true,
        ..news(facts.values().cloned().collect(), Vec::new())
    }
}

fn add(facts: &mut Facts, fact: Fact) {
    facts.insert(fact.key(), fact);
}

fn subnet() -> IpNet {
    Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 10).into()
}

/// `page` is the second octet: virtual IPs use one value and backends another.
fn address(page: u8, number: u32) -> IpAddr {
    let [.., high, low] = (number + 2).to_be_bytes();
    Ipv4Addr::new(10, page, high, low).into()
}

fn network() -> Facts {
    let network = Network {
        id: NETWORK.into(),
        meta: Default::default(),
        spec: Arc::new(NetworkSpec {
            name: NETWORK.to_owned(),
            ..NetworkSpec::default()
        }),
        subnets: vec![Subnet {
            net: subnet(),
            range: subnet(),
            gateway: Ipv4Addr::new(10, 0, 0, 1).into(),
        }],
        vni: 4097,
        data_port: 4789,
        hosts: Vec::new(),
        standalone_containers: Default::default(),
    };
    let fact = Fact::Network(Arc::new(network));
    [(fact.key(), fact)].into()
}

fn service(number: u32) -> Fact {
    Fact::Service(Arc::new(ServiceFact {
        service: format!("service{number}").into(),
        network: NETWORK.into(),
        names: vec![format!("web{number}")],
        mode: EndpointMode::Vip,
        addresses: vec![address(1, number)],
        ports: Vec::new(),
        routed_ports: Vec::new(),
        expects_task: false,
        task_ports: Vec::new(),
    }))
}

/// A task of a service, on this host (0) or the other one.
fn backend(number: u32, service: u32, host: usize) -> Fact {
    Fact::Member(Arc::new(MemberFact {
        task: format!("task{number}").into(),
        network: NETWORK.into(),
        service: format!("service{service}").into(),
        names: vec![format!("web{service}.1.task{number}")],
        addresses: vec![address(2, number)],
        node: format!("node{host}").into(),
        host: HOSTS[host].into(),
        sends_from_host: true,
        tunnel_key: None,
        serves: true,
        starts: false,
    }))
}

fn joining(number: u32) -> Joining {
    let address = IpNet::new(address(2, number), subnet().prefix_len());
    Joining {
        task: format!("task{number}").into(),
        attachments: vec![Attachment {
            network: NETWORK.into(),
            addresses: vec![address.expect("a short prefix")],
        }],
        outside: false,
        ports: Vec::new(),
        nameservers: Vec::new(),
        gate: None,
    }
}

/// Runs `work` in a container's network namespace.
fn inside<T: Send>(
    container: &Path,
    work: impl FnOnce() -> Result<T, Failure> + Send,
) -> Result<T, Failure> {
    let namespace = File::open(container)?;
    std::thread::scope(|scope| {
        let there = scope.spawn(|| {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            work()
        });
        there.join().expect("it does not panic")
    })
}

fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let part = |percent: usize| times[(times.len() - 1) * percent / 100];
    format!("{:?}, the slowest {:?}", part(50), part(100))
}
