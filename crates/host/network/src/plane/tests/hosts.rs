//! A harness of hosts, containers and connections, isolated from this machine's network.

use super::super::{DataPlane, Settings};
use super::facts::Facts;
use crate::SocketKeeper;
use crate::kernel::{Links, Mac, Namespace, Veth, sysctl};
use crate::local::{self, AddressPool, LocalNetworks, NetworkDefaults};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ipnet::IpNet;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;
use tokio::runtime::Handle;

/// Longer than any connection takes here, and shorter than the kernel's third SYN retry.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

/// A switch without an uplink.
pub(super) struct Switch {
    switch: Namespace,
}

/// A host on the switch.
pub(super) struct Host {
    namespace: Namespace,
    number: u8,
    held: Arc<FakeKeeper>,
}

/// Sockets that outlive the host's daemons.
#[derive(Default)]
struct FakeKeeper {
    sockets: Mutex<BTreeMap<String, OwnedFd>>,
    /// Whether the keeper fails to return the sockets.
    fails: AtomicBool,
}

impl SocketKeeper for FakeKeeper {
    fn keep<'a>(&'a self, name: &'a str, socket: BorrowedFd<'a>) -> BoxFuture<'a, io::Result<()>> {
        let socket = socket.try_clone_to_owned().unwrap();
        self.sockets.lock().unwrap().insert(name.to_owned(), socket);
        ready(Ok(())).boxed()
    }

    fn kept(&self) -> BoxFuture<'_, io::Result<Vec<(String, OwnedFd)>>> {
        if self.fails.load(Ordering::Relaxed) {
            return ready(Err(io::ErrorKind::ConnectionReset.into())).boxed();
        }
        let held = self.sockets.lock().unwrap();
        let copy = |(name, socket): (&String, &OwnedFd)| Ok((name.clone(), socket.try_clone()?));
        ready(held.iter().map(copy).collect()).boxed()
    }

    fn forget<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.sockets.lock().unwrap().remove(name);
        ready(Ok(())).boxed()
    }
}

/// A host's underlay address.
pub(super) fn address_of_host(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 99, 0, number).into()
}

/// A host's IPv6 underlay address.
pub(super) fn v6_address_of_host(number: u8) -> IpAddr {
    Ipv6Addr::new(0xfd99, 0, 0, 0, 0, 0, 0, number.into()).into()
}

/// Runs a test isolated from this machine's network, with a private `/tmp`. Nothing remains, whatever the outcome.
pub(super) fn with_switch(test: impl AsyncFnOnce(&Switch) + Send + 'static) {
    let isolated = move || {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("this needs root");
        let none = None::<&str>;
        let private = MsFlags::MS_PRIVATE | MsFlags::MS_REC;
        mount(none, "/", none, private, none).unwrap();
        let tmpfs = Some("tmpfs");
        mount(tmpfs, &std::env::temp_dir(), tmpfs, MsFlags::empty(), none).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let switch = Namespace::unnamed().await.unwrap();
            let links = Links::open(&switch).await.unwrap();
            links
                .make_bridge("br0", Mac([2, 0, 0, 0, 0, 1]))
                .await
                .unwrap();
            let bridge = links.named("br0").await.unwrap();
            links.bring_up(&bridge).await.unwrap();
            test(&Switch { switch }).await;
        });
    };
    if let Err(panic) = thread::spawn(isolated).join() {
        std::panic::resume_unwind(panic);
    }
}

impl Switch {
    /// Runs work in the switch's namespace, which all traffic between hosts passes through.
    pub(super) async fn run_inside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.switch.run(work).await.unwrap()
    }

    /// Creates a host and connects it to the switch.
    pub(super) async fn host(&self, number: u8) -> Host {
        let namespace = Namespace::unnamed().await.unwrap();
        let links = Links::open(&self.switch).await.unwrap();
        let name = format!("host{number}");
        let veth = Veth {
            name: &name,
            peer: "eth0",
            mac: Mac([2, 0, 0, 0, 1, number]),
            mtu: 1500,
            bridge: links.named("br0").await.unwrap().index,
        };
        links.make_veth(&veth, &namespace).await.unwrap();
        links
            .bring_up(&links.named(&name).await.unwrap())
            .await
            .unwrap();
        let (switch, links) = (links, Links::open(&namespace).await.unwrap());
        let uplink = links.named("eth0").await.unwrap();
        for (address, length) in [
            (address_of_host(number), 24),
            (v6_address_of_host(number), 64),
        ] {
            let address = IpNet::new(address, length).unwrap();
            links.add_address(&uplink, address).await.unwrap();
        }
        for link in [uplink, links.named("lo").await.unwrap()] {
            links.bring_up(&link).await.unwrap();
        }
        switch.wait_until_running(&name).await.unwrap();
        Host {
            namespace,
            number,
            held: Arc::default(),
        }
    }
}

impl Host {
    /// Withholds the held sockets from the next daemon.
    pub(super) fn withhold_sockets(&self) {
        self.held.fails.store(true, Ordering::Relaxed);
    }

    pub(super) fn dir(&self) -> PathBuf {
        std::env::temp_dir().join(format!("host{}", self.number))
    }

    /// The number of container files, not counting the host's key.
    pub(super) fn files(&self) -> usize {
        let files = std::fs::read_dir(self.dir()).unwrap();
        let names = files.map(|file| file.unwrap().file_name());
        names.filter(|name| name != "key").count()
    }

    /// Opens the data plane, as a starting daemon does.
    pub(super) async fn open(&self) -> DataPlane {
        self.open_at(address_of_host(self.number)).await
    }

    /// Opens the data plane with another tunnel address.
    pub(super) async fn open_at(&self, tunnel: IpAddr) -> DataPlane {
        let settings = Settings {
            dir: self.dir(),
            node: format!("node{}", self.number).into(),
            tunnel: Arc::new(move || Some(tunnel)),
            keeper: Some(Arc::clone(&self.held) as Arc<dyn SocketKeeper>),
        };
        let runtime = Handle::current();
        let open = move || runtime.block_on(DataPlane::open(settings));
        self.namespace.run(open).await.unwrap().unwrap()
    }

    /// Runs work in the host's network namespace.
    pub(super) async fn inside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.namespace.run(work).await.unwrap()
    }

    /// Connects from the host itself.
    pub(super) async fn connect(&self, address: &str) {
        let to = address.parse().unwrap();
        let connect = move || TcpStream::connect_timeout(&to, TIMEOUT);
        let connected = self.namespace.run(connect).await.unwrap();
        connected.unwrap_or_else(|error| panic!("host {} to {address}: {error}", self.number));
    }

    /// Checks that the host itself cannot connect.
    pub(super) async fn cannot_connect(&self, address: &str) {
        let to = address.parse().unwrap();
        let connect = move || TcpStream::connect_timeout(&to, TIMEOUT / 4);
        let connected = self.namespace.run(connect).await.unwrap();
        assert!(connected.is_err(), "host {} to {address}", self.number);
    }

    /// Runs a command on the host.
    pub(super) async fn run(&self, command: &str) {
        self.inside(program(command)).await;
    }

    /// Writes a setting below /proc/sys/net.
    pub(super) async fn set(&self, name: &'static str, value: &'static str) {
        self.inside(move || sysctl::set(name, value)).await.unwrap();
    }

    /// Opens the host's local networks, with these address pools.
    pub(super) async fn open_local(&self, pools: Vec<AddressPool>) -> LocalNetworks {
        let dir = std::env::temp_dir().join(format!("local{}", self.number));
        let settings = local::Settings {
            data_dir: dir.join("data"),
            run_dir: dir.join("run"),
            defaults: NetworkDefaults {
                pools,
                ..NetworkDefaults::default()
            },
        };
        let runtime = Handle::current();
        let open = move || runtime.block_on(LocalNetworks::open(settings));
        self.inside(open).await.unwrap()
    }

    /// Listens on the host, as another process would.
    pub(super) async fn listen(&self, address: &str) -> io::Result<TcpListener> {
        let address: SocketAddr = address.parse().unwrap();
        let listen = move || TcpListener::bind(address);
        self.namespace.run(listen).await.unwrap()
    }

    pub(super) async fn links(&self) -> Links {
        Links::open(&self.namespace).await.unwrap()
    }
}

/// Starts each host's daemon with these facts, and attaches the task `b` with external access on the last host.
pub(super) async fn publish(hosts: &[Host], facts: &Facts) -> (Vec<DataPlane>, PathBuf) {
    let mut planes = Vec::new();
    for host in hosts {
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        planes.push(plane);
    }
    let mut joining = facts.joining("b");
    joining.outside = true;
    let b = planes.last().unwrap().attach(&joining).await.unwrap();
    (planes, b)
}

fn program(command: &str) -> impl FnOnce() + Send + 'static {
    let mut words = command.split(' ');
    let mut program = Command::new(words.next().unwrap());
    program.args(words);
    move || assert!(program.status().unwrap().success(), "{program:?}")
}

/// Runs a command in a container's network.
pub(super) async fn run(container: &Path, command: &str) {
    inside(container, program(command)).await;
}

/// How long to wait for traffic that must not arrive. Real traffic takes microseconds.
pub(super) const QUIET_PERIOD: Duration = Duration::from_millis(200);

/// Checks that a client in a container cannot connect.
pub(super) async fn cannot_connect(container: &Path, address: &str) {
    let to: SocketAddr = address.parse().unwrap();
    let connected = inside(container, move || {
        TcpStream::connect_timeout(&to, QUIET_PERIOD)
    });
    assert!(connected.await.is_err(), "{address}");
}

/// A socket on all addresses.
pub(super) fn udp(port: u16) -> impl FnOnce() -> UdpSocket + Send {
    move || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap()
}

/// Checks whether a datagram has arrived or arrives shortly.
#[track_caller]
pub(super) fn assert_delivery(socket: &UdpSocket, expected: bool) {
    let wait = if expected { TIMEOUT } else { QUIET_PERIOD };
    socket.set_read_timeout(Some(wait)).unwrap();
    assert_eq!(socket.recv(&mut [0; 64]).is_ok(), expected);
}

/// Stops a daemon and waits for any repair in progress.
pub(super) async fn stop(plane: DataPlane) {
    let shared = Arc::downgrade(&plane.0);
    drop(plane);
    while shared.strong_count() > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Attaches a task with external access.
pub(super) async fn attach(plane: &DataPlane, facts: &Facts, task: &str) -> PathBuf {
    let mut joining = facts.joining(task);
    joining.outside = true;
    plane.attach(&joining).await.unwrap()
}

/// A server in a container.
pub(super) async fn listen(container: &Path, address: &str) -> TcpListener {
    let address: SocketAddr = address.parse().unwrap();
    inside(container, move || TcpListener::bind(address))
        .await
        .unwrap()
}

/// A client in a container.
pub(super) async fn connect(container: &Path, address: &str) -> io::Result<TcpStream> {
    let address: SocketAddr = address.parse().unwrap();
    inside(container, move || {
        TcpStream::connect_timeout(&address, TIMEOUT)
    })
    .await
}

pub(super) async fn inside<T: Send + 'static>(
    container: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let namespace = Namespace::open(container).unwrap();
    let namespace = namespace.expect("the container has a namespace");
    namespace.run(work).await.unwrap()
}

/// Resolves a name through a container's resolver.
pub(super) async fn look_up(container: &Path, name: &str) -> Vec<String> {
    // A query with ID 1 and recursion desired; type A, class IN.
    let mut question = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        question.push(u8::try_from(label.len()).unwrap());
        question.extend(label.as_bytes());
    }
    question.extend([0, 0, 1, 0, 1]);
    let length = question.len();
    let ask = move || {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.send_to(&question, "127.0.0.11:53").unwrap();
        let mut reply = vec![0; 512];
        let length = socket.recv(&mut reply).unwrap();
        reply.truncate(length);
        reply
    };
    let reply = inside(container, ask).await;
    // Each record has a 2-byte name, type, class, TTL, length and address.
    let records = reply[length..].chunks(16);
    let address = |record: &[u8]| <[u8; 4]>::try_from(&record[12..16]).unwrap();
    records
        .map(|record| IpAddr::from(address(record)).to_string())
        .collect()
}
