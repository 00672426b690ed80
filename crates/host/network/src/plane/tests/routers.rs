//! The router reaches the routed ports of tasks and nothing else, and only routers reach those ports.

use super::facts::Facts;
use super::hosts::{
    self, Host, QUIET_PERIOD, Switch, TIMEOUT, assert_delivery, attach, cannot_connect, inside,
    listen, run, udp, with_switch,
};
use super::{assert_connected, secrecy};
use crate::RouterRules;
use model::network::{Port, Protocol, PublishMode};
use model::route::ROUTER_UID;
use model::routing::Egress;
use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// Runs work on a thread of the router's user, in the calling thread's network namespace.
fn as_router<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let unprivileged = || {
        // SAFETY: takes no pointers. Unlike the C library's function, it changes only this thread.
        let result =
            unsafe { libc::syscall(libc::SYS_setresuid, ROUTER_UID, ROUTER_UID, ROUTER_UID) };
        assert_eq!(result, 0);
        work()
    };
    thread::scope(|scope| scope.spawn(unprivileged).join().unwrap())
}

fn open(egress: &Egress, to: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    if !egress.device.is_empty() {
        socket.bind_device(Some(egress.device.as_bytes()))?;
    }
    if let Some(source) = egress.source {
        socket.bind(&SocketAddr::new(source, 0).into())?;
    }
    socket.connect_timeout(&to.into(), limit)?;
    Ok(socket.into())
}

/// Connects as the router does.
async fn dial(host: &Host, egress: &Egress, to: &str, limit: Duration) -> io::Result<TcpStream> {
    let (egress, to) = (egress.clone(), to.parse().unwrap());
    host.inside(move || as_router(|| open(&egress, to, limit)))
        .await
}

async fn confine(host: &Host) -> RouterRules {
    let mut rules = host.inside(RouterRules::new).await.unwrap();
    rules.install().await.unwrap();
    rules
}

/// The task `a` of `web` and the unrelated `c` on host 1, and `b` of `web` on host 2.
fn tasks(ingress: Facts) -> Facts {
    ingress
        .member("a", "10.0.0.5", 1)
        .member("b", "10.0.0.6", 2)
        .client("c", "10.0.0.7", 1)
        .host("10.0.0.2", 1)
        .host("10.0.0.3", 2)
}

#[test]
fn routers_reach_local_and_remote_tasks_on_every_kind_of_ingress_network() {
    for kind in ["plain", "hide-clients", "encrypted", "filtered bridges"] {
        with_switch(async move |switch: &Switch| {
            let hosts = [switch.host(1).await, switch.host(2).await];
            for host in &hosts {
                host.set("ipv4/conf/all/rp_filter", "1").await;
            }
            let planes = [hosts[0].open().await, hosts[1].open().await];
            assert_eq!(planes[0].egress().await, None);
            let ingress = Facts::ingress("10.0.0.0/24");
            let ingress = match kind {
                "hide-clients" => ingress.with_option(kind, ""),
                "encrypted" => ingress.with_keys(&secrecy::keys([&planes[0], &planes[1]])),
                _ => ingress,
            };
            let facts = tasks(ingress).routed(&[80]);
            let mut servers = Vec::new();
            for (plane, task) in planes.iter().zip(["a", "b"]) {
                plane.apply(facts.all()).await.unwrap();
                servers.push(listen(&attach(plane, &facts, task).await, "0.0.0.0:80").await);
            }
            for (host, plane) in hosts.iter().zip(&planes) {
                if kind == "filtered bridges" {
                    let set = || {
                        crate::kernel::sysctl::set_if_exists("bridge/bridge-nf-call-iptables", "1")
                    };
                    host.inside(set).await.unwrap();
                }
                let _rules = confine(host).await;
                let egress = plane.egress().await.unwrap();
                for (server, to) in servers.iter().zip(["10.0.0.5:80", "10.0.0.6:80"]) {
                    let client = dial(host, &egress, to, TIMEOUT).await;
                    let mut client = client.unwrap_or_else(|error| panic!("{kind}, {to}: {error}"));
                    let (mut served, from) = server.accept().unwrap();
                    assert_eq!(Some(from.ip()), egress.source);
                    let sender = thread::spawn(move || served.write_all(&vec![7; 1 << 20]));
                    client.set_read_timeout(Some(TIMEOUT)).unwrap();
                    assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 1 << 20);
                    sender.join().unwrap().unwrap();
                }
            }
        });
    }
}

#[test]
fn routers_reach_tasks_over_ipv6() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let facts = Facts::ingress("fd00::/64")
            .routed(&[80])
            .member("b", "fd00::6", 2)
            .host("fd00::2", 1)
            .host("fd00::3", 2);
        let (planes, b) = hosts::publish(&hosts, &facts).await;
        let _server = listen(&b, "[::]:80").await;
        for (host, plane) in hosts.iter().zip(&planes) {
            let (_rules, egress) = (confine(host).await, plane.egress().await.unwrap());
            dial(host, &egress, "[fd00::6]:80", TIMEOUT).await.unwrap();
        }
    });
}

#[test]
fn only_hosts_reach_routed_ports() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let outsider = switch.host(3).await;
        let facts = tasks(Facts::ingress("10.0.0.0/24")).routed(&[80]);
        let (planes, b) = hosts::publish(&hosts, &facts).await;
        let a = attach(&planes[0], &facts, "a").await;
        let c = attach(&planes[0], &facts, "c").await;
        let _servers = (
            listen(&a, "0.0.0.0:80").await,
            listen(&b, "0.0.0.0:80").await,
            listen(&b, "0.0.0.0:81").await,
            listen(&c, "0.0.0.0:80").await,
            hosts[0].listen("0.0.0.0:22").await.unwrap(),
        );
        let egress = planes[0].egress().await.unwrap();
        dial(&hosts[0], &egress, "10.0.0.6:80", TIMEOUT)
            .await
            .unwrap();
        for to in ["10.0.0.6:81", "10.0.0.7:80"] {
            dial(&hosts[0], &egress, to, QUIET_PERIOD)
                .await
                .unwrap_err();
        }
        outsider.run("ip route add 10.0.0.0/24 via 10.99.0.1").await;
        outsider.cannot_connect("10.0.0.5:80").await;
        // A task with CAP_NET_ADMIN can remove its own rules, and can send through its gateway.
        hosts::stop(planes.into_iter().next().unwrap()).await;
        run(&c, "nft flush ruleset").await;
        for to in ["10.0.0.5:80", "10.0.0.6:80", "10.0.0.2:22"] {
            cannot_connect(&c, to).await;
        }
        run(&c, "ip route add 10.0.0.4/30 via 172.18.0.1").await;
        for to in ["10.0.0.5:80", "10.0.0.6:80"] {
            cannot_connect(&c, to).await;
        }
    });
}

#[test]
fn changes_of_routes_hosts_and_tasks_break_no_connection() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let late = switch.host(3).await;
        let facts = tasks(Facts::ingress("10.0.0.0/24")).routed(&[80]);
        let (mut planes, b) = hosts::publish(&hosts, &facts).await;
        let (old, _new) = (
            listen(&b, "0.0.0.0:80").await,
            listen(&b, "0.0.0.0:81").await,
        );
        let (_rules, egress) = (confine(&hosts[0]).await, planes[0].egress().await.unwrap());
        let mut client = dial(&hosts[0], &egress, "10.0.0.6:80", TIMEOUT)
            .await
            .unwrap();
        let mut served = old.accept().unwrap().0;

        planes.push(late.open().await);
        let facts = facts.routed(&[81]).host("10.0.0.4", 3).stopping("b");
        for plane in &planes {
            plane.apply(facts.all()).await.unwrap();
        }
        let forget = || crate::nft::forget(&[[10, 0, 0, 6].into()]);
        hosts[0].inside(forget).await.unwrap();
        assert_connected(&mut served, &mut client);
        dial(&hosts[0], &egress, "10.0.0.6:80", QUIET_PERIOD)
            .await
            .unwrap_err();
        let of_late = planes[2].egress().await.unwrap();
        dial(&late, &of_late, "10.0.0.6:81", TIMEOUT).await.unwrap();

        // An earlier version's endpoint is in no group, and must not be replaced.
        hosts[0].run("ip link set shingress group 0").await;
        let facts = facts.routed(&[]);
        for plane in &planes {
            plane.apply(facts.all()).await.unwrap();
        }
        assert_connected(&mut served, &mut client);
        let closed = dial(&hosts[0], &egress, "10.0.0.6:81", QUIET_PERIOD).await;
        assert_eq!(closed.unwrap_err().kind(), ErrorKind::TimedOut);
    });
}

#[test]
fn the_router_only_answers_and_connects_to_tasks() {
    with_switch(async |switch: &Switch| {
        let (host, other) = (switch.host(1).await, switch.host(2).await);
        let _servers = (host.listen("[::]:22").await, other.listen("[::]:22").await);
        let anywhere = Egress::default();
        let all = [
            "127.0.0.1:22",
            "[::1]:22",
            "10.99.0.1:22",
            "10.99.0.2:22",
            "[fd99::2]:22",
        ];
        let reached = async || {
            let mut reached = 0;
            for to in all {
                reached += usize::from(dial(&host, &anywhere, to, TIMEOUT).await.is_ok());
            }
            reached
        };
        assert_eq!(reached().await, all.len());
        let mut rules = confine(&host).await;
        rules.install().await.unwrap();
        assert_eq!(reached().await, 0);
        host.connect("10.99.0.2:22").await;
        let resolver = host.inside(udp(53)).await;
        let ask = || as_router(|| udp(0)().send_to(b"?", "127.0.0.1:53"));
        host.inside(ask).await.unwrap_err();
        assert_delivery(&resolver, false);
        let from_port_80 = || {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            socket.bind(&SocketAddr::from(([0; 4], 80)).into())?;
            socket.connect_timeout(&SocketAddr::from(([10, 99, 0, 2], 22)).into(), TIMEOUT)
        };
        host.inside(from_port_80).await.unwrap_err();

        let server = host
            .inside(|| as_router(|| TcpListener::bind("[::]:8080")))
            .await
            .unwrap();
        for (from, to) in [(&other, "10.99.0.1:8080"), (&host, "[::1]:8080")] {
            let connect = move || TcpStream::connect_timeout(&to.parse().unwrap(), TIMEOUT);
            let mut client = from.inside(connect).await.unwrap();
            assert_connected(&mut client, &mut as_router(|| server.accept().unwrap().0));
        }

        let facts = tasks(Facts::ingress("10.0.0.0/24")).routed(&[80]);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let a = attach(&plane, &facts, "a").await;
        let egress = plane.egress().await.unwrap();
        for to in [
            "10.99.0.1:22",
            "10.99.0.2:22",
            "10.0.0.2:22",
            "127.0.0.1:22",
        ] {
            dial(&host, &egress, to, QUIET_PERIOD).await.expect_err(to);
        }
        // The same user in a container is not the router.
        let to = "10.99.0.2:22".parse().unwrap();
        let connect = move || as_router(|| open(&Egress::default(), to, TIMEOUT));
        inside(&a, connect).await.unwrap();

        host.run("nft flush ruleset").await;
        let restored = async || (reached().await == 0).then_some(());
        test_support::eventually_some("the rules are restored", restored).await;
        drop(rules);
        assert_eq!(reached().await, 0);
        let mut rules = host.inside(RouterRules::new).await.unwrap();
        rules.remove().await.unwrap();
        rules.remove().await.unwrap();
        assert_eq!(reached().await, all.len());
    });
}

#[test]
fn a_task_cannot_publish_a_port_on_which_the_router_listens() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let _router = host.listen("[::]:80").await.unwrap();
        let facts = Facts::network("net1", "10.0.1.0/24").member("a", "10.0.1.2", 1);
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap();
        let mut joining = facts.joining("a");
        joining.outside = true;
        for address in [None, Some([10, 99, 0, 1].into())] {
            joining.ports = vec![Port {
                name: String::new(),
                protocol: Protocol::Tcp,
                target: 80,
                published: 80,
                mode: PublishMode::Host,
                address,
            }];
            let error = plane.attach(&joining).await.unwrap_err();
            assert!(
                matches!(error, crate::PlaneError::PortInUse(80, _)),
                "{error}"
            );
        }
    });
}
