//! Network namespaces connected by veth pairs. They are removed however the test ends.

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use test_support::DEADLINE;

/// The timeout for replies that normally arrive within milliseconds.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// A network namespace.
pub(super) struct Netns(File);

impl Netns {
    /// Creates a namespace with only a loopback device.
    pub(super) fn new() -> Netns {
        let file = thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).expect("tests of the network need root");
            File::open("/proc/thread-self/ns/net").unwrap()
        });
        let netns = Netns(file.join().unwrap());
        netns.ip("link set lo up");
        // Disable duplicate address detection, which would take a second.
        netns.set("ipv6/conf/default/accept_dad", "0");
        netns
    }

    /// Runs `work` in the namespace, on its own thread. Sockets that it creates stay in the namespace.
    pub(super) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        thread::scope(|scope| {
            let worker = scope.spawn(|| {
                setns(&self.0, CloneFlags::CLONE_NEWNET).unwrap();
                work()
            });
            worker
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Runs a command in the namespace and returns its output.
    pub(super) fn command(&self, line: &str) -> String {
        let mut words = line.split_whitespace();
        let program = words.next().unwrap();
        let output = self.run(|| Command::new(program).args(words).output().unwrap());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{line}: {errors}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn ip(&self, line: &str) {
        self.command(&format!("ip {line}"));
    }

    /// Creates a veth pair to another namespace. Each end is given as a device name and its addresses.
    pub(super) fn add_veth(
        &self,
        (name, addresses): (&str, &[&str]),
        other: &Netns,
        (there, theirs): (&str, &[&str]),
    ) {
        let path = format!("/proc/{}/fd/{}", std::process::id(), other.0.as_raw_fd());
        self.ip(&format!(
            "link add {name} type veth peer name {there} netns {path}"
        ));
        self.ip(&format!("link set {name} up"));
        other.ip(&format!("link set {there} up"));
        for (netns, name, addresses) in [(self, name, addresses), (other, there, theirs)] {
            netns.wait_for(&format!("ip link show {name}"), "state UP");
            for address in addresses {
                netns.add_address(name, address);
            }
        }
    }

    /// Returns once the address is usable.
    pub(super) fn add_address(&self, device: &str, address: &str) {
        if !address.contains(':') {
            return self.ip(&format!("address add {address} dev {device}"));
        }
        self.ip(&format!("address add {address} dev {device} nodad"));
        let route = format!("local {} ", address.split('/').next().unwrap());
        self.wait_for("ip -6 route show table local", &route);
    }

    /// The kernel activates devices and IPv6 addresses in the background.
    fn wait_for(&self, command: &str, wanted: &str) {
        let begun = Instant::now();
        loop {
            let output = self.command(command);
            if output.contains(wanted) {
                return;
            }
            assert!(begun.elapsed() < DEADLINE, "no {wanted:?} in {output}");
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Writes a setting below /proc/sys/net.
    pub(super) fn set(&self, name: &str, value: &str) {
        self.run(|| std::fs::write(format!("/proc/sys/net/{name}"), value).unwrap());
    }

    /// Answers each line of a TCP connection, and each datagram, with the addresses that it sees.
    pub(super) fn serve(&self, addresses: &[&str]) {
        for address in addresses {
            let (tcp, udp) = self.run(|| (TcpListener::bind(address), UdpSocket::bind(address)));
            let (tcp, udp) = (tcp.unwrap(), udp.unwrap());
            thread::spawn(move || {
                for connection in tcp.incoming().flatten() {
                    thread::spawn(move || answer(connection));
                }
            });
            thread::spawn(move || {
                while let Ok((_, client)) = udp.recv_from(&mut [0; 16]) {
                    let seen = format!("udp {}", client.ip());
                    udp.send_to(seen.as_bytes(), client).unwrap();
                }
            });
        }
    }

    pub(super) fn connect(&self, to: &str) -> std::io::Result<Client> {
        self.connect_within(to, TIMEOUT)
    }

    pub(super) fn connect_within(&self, to: &str, timeout: Duration) -> std::io::Result<Client> {
        let to: SocketAddr = to.parse().unwrap();
        let stream = self.run(|| TcpStream::connect_timeout(&to, timeout))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Client(BufReader::new(stream)))
    }

    /// Sends one datagram and returns the reply.
    pub(super) fn datagram(&self, to: &str) -> std::io::Result<String> {
        let to: SocketAddr = to.parse().unwrap();
        let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let socket = self.run(|| UdpSocket::bind(any))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.connect(to)?;
        socket.send(b"?")?;
        let mut buffer = [0; 100];
        let length = socket.recv(&mut buffer)?;
        Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
    }

    /// Expects an answer to an ICMP echo request.
    pub(super) fn ping(&self, to: &str) {
        const REQUEST: [u8; 8] = [8, 0, 0, 0, 0, 0, 0, 1];
        self.set("ipv4/ping_group_range", "0 0");
        let icmp = || {
            let flags = SockFlag::SOCK_CLOEXEC;
            socket(
                AddressFamily::Inet,
                SockType::Datagram,
                flags,
                SockProtocol::Icmp,
            )
        };
        let socket = UdpSocket::from(self.run(icmp).unwrap());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.send_to(&REQUEST, (to, 0)).unwrap();
        let mut answer = [0xff; 8];
        socket.recv(&mut answer).unwrap();
        assert_eq!(answer[0], 0, "an echo reply");
    }
}

fn answer(connection: TcpStream) {
    let mut lines = BufReader::new(connection);
    let mut line = String::new();
    while lines.read_line(&mut line).is_ok_and(|length| length > 0) {
        let stream = lines.get_mut();
        let here = stream.local_addr().unwrap().ip();
        let there = stream.peer_addr().unwrap().ip();
        writeln!(stream, "{here} {there}").unwrap();
        line.clear();
    }
}

/// An open connection to a server started by [`Netns::serve`].
pub(super) struct Client(BufReader<TcpStream>);

/// The two ends of a connection as its server sees them.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Endpoints {
    pub(super) member: IpAddr,
    pub(super) client: IpAddr,
}

impl Client {
    pub(super) fn ask(&mut self) -> Endpoints {
        self.0.get_mut().write_all(b"?\n").unwrap();
        let mut line = String::new();
        self.0.read_line(&mut line).expect("the connection works");
        let (member, client) = line.trim().split_once(' ').unwrap();
        Endpoints {
            member: member.parse().unwrap(),
            client: client.parse().unwrap(),
        }
    }
}
