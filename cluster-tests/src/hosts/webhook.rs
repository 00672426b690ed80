//! A receiver of notifications outside of all hosts.

use super::{Cluster, eventually, visitors};
use anyhow::{Context, Result};
use nix::sys::socket::{Shutdown, shutdown};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The path of every webhook's URL, for tests that search for it.
pub const SECRET_PATH: &str = "secret-path-of-the-webhook";
/// The wait for a message, which may include an election and the loss of a node.
const DEADLINE: Duration = Duration::from_secs(120);
/// The wait for the rest of a request, whose host may have crashed.
const READ_LIMIT: Duration = Duration::from_secs(5);

/// One request.
#[derive(Clone, Debug)]
pub struct Received {
    /// Its method.
    pub method: String,
    /// Its headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Its body.
    pub body: String,
}

impl Received {
    /// Whether it is JSON whose `list`, which is `begun` or `ended`, has `text`.
    pub fn lists(&self, list: &str, text: &str) -> bool {
        let body = self.body.parse::<Value>();
        body.is_ok_and(|it| it["data"][list].to_string().contains(text))
    }
}

/// An HTTP server that keeps its requests, until it is dropped.
pub struct Webhook {
    url: String,
    listener: TcpListener,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Webhook {
    /// Starts one that accepts every request.
    pub fn start(cluster: &Cluster) -> Result<Webhook> {
        Webhook::serve(cluster, true)
    }

    /// Starts one that reads requests, and never answers.
    pub fn hanging(cluster: &Cluster) -> Result<Webhook> {
        Webhook::serve(cluster, false)
    }

    fn serve(cluster: &Cluster, answers: bool) -> Result<Webhook> {
        let (listener, address) = visitors::serve(cluster)?;
        let received = Arc::new(Mutex::new(Vec::new()));
        let (server, all) = (listener.try_clone()?, Arc::clone(&received));
        std::thread::spawn(move || {
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = server.accept() {
                let Ok(request) = read(&stream) else { continue };
                all.lock().expect("no panic").push(request);
                match answers {
                    true => _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n"),
                    false => open.push(stream),
                }
            }
        });
        let url = format!("http://{address}/{SECRET_PATH}");
        Ok(Webhook {
            url,
            listener,
            received,
        })
    }

    /// Where the hosts reach it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The requests so far.
    pub fn received(&self) -> Vec<Received> {
        self.received.lock().expect("no panic").clone()
    }

    /// The first request whose body has `text`.
    pub fn wait_for(&self, text: &str) -> Result<Received> {
        self.first(text, |it| it.body.contains(text))
    }

    /// The first request that [lists](Received::lists) `text`.
    pub fn wait_for_problem(&self, list: &str, text: &str) -> Result<Received> {
        self.first(&format!("{text} as {list}"), |it| it.lists(list, text))
    }

    fn first(&self, what: &str, is_it: impl Fn(&Received) -> bool) -> Result<Received> {
        eventually(&format!("a message with {what}"), DEADLINE, || {
            let all = self.received();
            all.iter()
                .find(|it| is_it(it))
                .cloned()
                .ok_or_else(|| format!("{all:#?}"))
        })
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        // This ends the thread's `accept`.
        let _ = shutdown(self.listener.as_raw_fd(), Shutdown::Both);
    }
}

fn read(stream: &TcpStream) -> Result<Received> {
    stream.set_read_timeout(Some(READ_LIMIT))?;
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines();
    let first = lines.next().context("no request")??;
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next().context("no body")??.split_once(": ") {
        headers.insert(name.to_lowercase(), value.to_owned());
    }
    let length = headers
        .get("content-length")
        .map_or(Ok(0), |it| it.parse::<usize>())?;
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let method = first.split(' ').next().unwrap_or_default().into();
    Ok(Received {
        method,
        headers,
        body: String::from_utf8(body)?,
    })
}
