//! Connections with a member whose host is lost.

use super::assert_connected;
use super::facts::Facts;
use super::hosts::{Switch, TIMEOUT, attach, connect, listen, publish, with_switch};
use std::io::{ErrorKind, Read};
use std::net::TcpStream;

/// Waits for an answer, as a client without time-outs of its own does.
async fn assert_reset(what: &str, mut stream: TcpStream) {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let read = tokio::task::spawn_blocking(move || stream.read(&mut [0]));
    let error = read.await.unwrap().expect_err(what).kind();
    let kinds = [ErrorKind::ConnectionReset, ErrorKind::ConnectionAborted];
    assert!(kinds.contains(&error), "{what}: {error}");
}

#[test]
fn connections_with_a_lost_member_end_and_others_stay() {
    with_switch(async |switch: &Switch| {
        let hosts = [switch.host(1).await, switch.host(2).await];
        let after = Facts::network("net1", "10.0.1.0/24")
            .service("10.0.1.9")
            .client("a", "10.0.1.2", 1)
            .client("c", "10.0.1.4", 1);
        let before = after.clone().member("b", "10.0.1.3", 2);
        let (planes, b) = publish(&hosts, &before).await;
        let a = attach(&planes[0], &before, "a").await;
        let c = attach(&planes[0], &before, "c").await;
        let _server = listen(&b, "10.0.1.3:80").await;
        let of_a = listen(&a, "10.0.1.2:80").await;
        let balanced = connect(&a, "10.0.1.9:80").await.unwrap();
        let direct = connect(&a, "10.0.1.3:80").await.unwrap();
        let _client = connect(&b, "10.0.1.2:80").await.unwrap();
        let accepted = of_a.accept().unwrap().0;
        let mut other = connect(&c, "10.0.1.2:80").await.unwrap();
        let mut served = of_a.accept().unwrap().0;

        hosts[1].run("ip link set eth0 down").await;
        planes[0].apply(after.all()).await.unwrap();
        assert_reset("to the virtual IP", balanced).await;
        assert_reset("to the member", direct).await;
        assert_reset("from the member", accepted).await;
        assert_connected(&mut other, &mut served);
    });
}

#[test]
fn a_waiting_client_of_a_published_port_is_reset_with_or_without_a_successor() {
    for has_successor in [false, true] {
        with_switch(async move |switch: &Switch| {
            let hosts = [switch.host(1).await, switch.host(2).await];
            let empty = Facts::ingress("10.0.0.0/24")
                .published()
                .host("10.0.0.2", 1)
                .host("10.0.0.3", 2);
            let (planes, b) = publish(&hosts, &empty.clone().member("b", "10.0.0.5", 2)).await;
            let _server = listen(&b, "0.0.0.0:80").await;
            let outside = switch.host(3).await;
            let open = || TcpStream::connect("10.99.0.1:8080").unwrap();
            let (far, near) = (outside.inside(open).await, hosts[0].inside(open).await);

            hosts[1].run("ip link set eth0 down").await;
            let after = match has_successor {
                true => empty.member("c", "10.0.0.6", 1),
                false => empty,
            };
            planes[0].apply(after.all()).await.unwrap();
            if has_successor {
                attach(&planes[0], &after, "c").await;
            }
            assert_reset("another machine", far).await;
            assert_reset("the host itself", near).await;
        });
    }
}
