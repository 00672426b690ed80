//! An imitation of the floating addresses in Hetzner Cloud's API, which changes the route on the hosts' router.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::hosts::internet::shell;
use cluster_tests::hosts::{Cluster, visitors};
use serde_json::{Value, json};

pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
pub(crate) const TOKEN: &str = "token-of-the-cloud";
pub(super) const READ_ONLY_TOKEN: &str = "token-that-reads";

#[derive(Clone, Default)]
pub(crate) struct Cloud {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The name and the address of each server. Its ID is the last byte of its host's address.
    pub(crate) servers: BTreeMap<u8, (String, Ipv4Addr)>,
    /// How long an assignment takes. The address is locked meanwhile.
    pub(crate) delay: Duration,
    /// If not 0, the first of so many assignments is refused.
    pub(crate) refuses_one_in: u32,
    assignments: u32,
    is_locked: bool,
}

/// Starts one that is quick and reliable, and returns its URL.
pub(crate) fn start(cluster: &Cluster) -> Result<String> {
    Ok(Cloud::start(cluster)?.url)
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

impl Cloud {
    pub(crate) fn start(cluster: &Cluster) -> Result<Cloud> {
        let (listener, address) = visitors::serve(cluster)?;
        let cloud = Cloud {
            url: format!("http://{address}"),
            ..Cloud::default()
        };
        let servers = cluster.hosts().map(|it| {
            (
                it.address().octets()[3],
                (it.name().to_owned(), it.address()),
            )
        });
        cloud.state().servers = servers.collect();
        let api = cloud.clone();
        // The threads inherit the namespace.
        cluster.in_outside_network(|| {
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let api = api.clone();
                    std::thread::spawn(move || api.serve(&stream));
                }
            });
            Ok(())
        })?;
        Ok(cloud)
    }

    /// One whose assignments take 2 s, and which refuses one in three.
    pub(crate) fn unreliable(cluster: &Cluster) -> Result<Cloud> {
        let cloud = Cloud::start(cluster)?;
        cloud.state().delay = Duration::from_secs(2);
        cloud.state().refuses_one_in = 3;
        Ok(cloud)
    }

    /// The commands that add the address.
    pub(crate) fn script(&self) -> String {
        format!(
            "echo {TOKEN} | starling provider set cloud --template hetzner --url {} --token-file -
            starling address add {ADDRESS}/32 --provider cloud",
            self.url
        )
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics")
    }

    fn serve(&self, mut stream: &TcpStream) -> Result<()> {
        let mut input = BufReader::new(stream);
        let lines = input.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
        let field = |name: &str| head.iter().find_map(|it| it.strip_prefix(name));
        let mut body = vec![0; field("content-length: ").unwrap_or("0").parse()?];
        input.read_exact(&mut body)?;
        let line = head
            .first()
            .context("no request")?
            .trim_end_matches(" HTTP/1.1");
        let (status, answer) = match field("authorization: Bearer ") {
            Some(READ_ONLY_TOKEN) if !line.starts_with("GET") => refusal(403, "token_readonly"),
            Some(TOKEN | READ_ONLY_TOKEN) => self.answer(line, &body)?,
            _ => refusal(401, "unauthorized"),
        };
        Ok(write!(stream, "HTTP/1.0 {status} X\r\n\r\n{answer}")?)
    }

    fn answer(&self, line: &str, body: &[u8]) -> Result<(u16, Value)> {
        let mut state = self.state();
        let action = |status| json!({"action": {"id": 1, "status": status}});
        Ok(match line {
            "GET /floating_ips?per_page=50" => (
                200,
                json!({"floating_ips": [{"id": 3, "ip": ADDRESS, "server": assigned()?}]}),
            ),
            "PUT /floating_ips/3" => (200, json!({})),
            "GET /actions/1" => (
                200,
                action(if state.is_locked {
                    "running"
                } else {
                    "success"
                }),
            ),
            "POST /floating_ips/3/actions/assign" if state.is_locked => refusal(423, "locked"),
            "POST /floating_ips/3/actions/assign" => {
                state.assignments += 1;
                if (state.assignments - 1).checked_rem(state.refuses_one_in) == Some(0) {
                    return Ok(refusal(503, "unavailable"));
                }
                let server = serde_json::from_slice::<Value>(body)?["server"].take();
                let (cloud, delay) = (self.clone(), state.delay);
                state.is_locked = true;
                std::thread::spawn(move || {
                    std::thread::sleep(delay);
                    let assigned = assign(&server);
                    cloud.state().is_locked = false;
                    assigned
                });
                (201, action("running"))
            }
            line => {
                let query = line
                    .strip_prefix("GET /servers?")
                    .context("an unknown request")?;
                let wanted = query.strip_prefix("name=");
                let all = state
                    .servers
                    .iter()
                    .filter(|(_, it)| wanted.is_none_or(|name| it.0 == name));
                let all = all.map(|(id, (name, ip))| json!({"id": id, "name": name, "public_net": {"ipv4": {"ip": ip}}}));
                (200, json!({"servers": Vec::from_iter(all)}))
            }
        })
    }
}

fn refusal(status: u16, code: &str) -> (u16, Value) {
    (status, json!({"error": {"code": code}}))
}
