//! An imitation of the floating addresses in Hetzner Cloud's API, which changes the route on the hosts' router.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use anyhow::{Context, Result};
use cluster_tests::hosts::internet::shell;
use cluster_tests::hosts::{Cluster, visitors};
use serde_json::{Value, json};

pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
pub(crate) const TOKEN: &str = "token-of-the-cloud";

/// Starts it, and returns its URL. A server's ID is the last byte of its address.
pub(crate) fn start(cluster: &Cluster) -> Result<String> {
    let (listener, address) = visitors::serve(cluster)?;
    let servers = Vec::from_iter(
        cluster
            .hosts()
            .map(|it| json!({"id": it.address().octets()[3], "name": it.name()})),
    );
    // The thread inherits the namespace.
    cluster.in_outside_network(|| {
        std::thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|it| drop(answer(&it, &servers)))
        });
        Ok(format!("http://{address}"))
    })
}

/// Routes the address to a server. It must run on the router.
pub(super) fn assign(server: &Value) -> Result<String> {
    shell(&format!(
        "ip route replace {ADDRESS} via 203.0.113.{server}"
    ))
}

/// The server that the address is routed to. It must run on the router.
pub(super) fn assigned() -> Result<Option<u8>> {
    let route = shell(&format!("ip route show {ADDRESS}"))?;
    Ok(route
        .split(' ')
        .nth(2)
        .and_then(|it| it.rsplit('.').next()?.parse().ok()))
}

fn answer(mut stream: &TcpStream, servers: &[Value]) -> Result<()> {
    let mut input = BufReader::new(stream);
    let head = Vec::from_iter(
        input
            .by_ref()
            .lines()
            .map_while(Result::ok)
            .take_while(|it| !it.is_empty()),
    );
    let field = |name: &str| head.iter().find_map(|it| it.strip_prefix(name));
    let mut body = vec![0; field("content-length: ").unwrap_or("0").parse()?];
    input.read_exact(&mut body)?;
    let (status, answer) = match head
        .first()
        .context("no request")?
        .trim_end_matches(" HTTP/1.1")
    {
        _ if field("authorization: Bearer ") != Some(TOKEN) => (401, json!({})),
        "GET /floating_ips?per_page=50" => (
            200,
            json!({"floating_ips": [{"id": 3, "ip": ADDRESS, "server": assigned()?}]}),
        ),
        "POST /floating_ips/3/actions/assign" => {
            assign(&serde_json::from_slice::<Value>(&body)?["server"])?;
            (201, json!({"action": {}}))
        }
        line => {
            let name = line
                .strip_prefix("GET /servers?name=")
                .context("an unknown request")?;
            (
                200,
                json!({"servers": Vec::from_iter(servers.iter().filter(|it| it["name"] == name))}),
            )
        }
    };
    Ok(write!(stream, "HTTP/1.0 {status} X\r\n\r\n{answer}")?)
}
