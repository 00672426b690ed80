//! Reads files that the user names by a path or a URL. Downloads use curl, so that its settings and proxies apply.

use client::{Error, Result};
use ring::digest::{Algorithm, Context};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A server that is silent for this many seconds is given up.
const STALL_SECONDS: &str = "60";

/// Where a file comes from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    File(PathBuf),
    Url(String),
}

impl Source {
    pub(crate) fn parse(text: &str) -> Result<Source> {
        match text.split_once("://") {
            None => std::path::absolute(text)
                .map(Source::File)
                .map_err(Error::file("cannot locate the file")),
            // A password or a token would be stored, and be visible among curl's arguments.
            Some(("http" | "https", rest)) if rest.contains('/') && !rest.contains(['@', '?']) => {
                Ok(Source::Url(text.into()))
            }
            Some(_) => Err(Error::usage(
                "write a file, or an http or https URL of one without a user or a query",
            )),
        }
    }
}

/// Copies all bytes, and returns their hash.
pub(crate) fn copy(
    from: impl Read,
    mut to: impl Write,
    algorithm: &'static Algorithm,
) -> io::Result<String> {
    let (mut from, mut hash) = (BufReader::new(from), Context::new(algorithm));
    while let chunk @ [_, ..] = from.fill_buf()? {
        hash.update(chunk);
        to.write_all(chunk)?;
        let length = chunk.len();
        from.consume(length);
    }
    let hash = hash.finish();
    Ok(notation::text::hex(hash.as_ref()))
}

pub(crate) fn curl(url: &str, shows_progress: bool) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--location", "--globoff"]);
    curl.args(["--connect-timeout", STALL_SECONDS]);
    curl.args(["--speed-time", STALL_SECONDS]);
    // The tests' server is on loopback, which a proxy of the environment cannot reach.
    if cfg!(test) {
        curl.args(["--noproxy", "*"]);
    }
    if url.starts_with("https:") {
        curl.args(["--proto-redir", "=https"]);
    }
    curl.args([if shows_progress { "-#" } else { "-sS" }, url]);
    curl
}

/// Passes a download to `read`. The data passes through this process, so curl ends with it.
pub(crate) fn receive<T>(
    url: &str,
    shows_progress: bool,
    read: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let curl = curl(url, shows_progress).stdout(Stdio::piped()).spawn();
    let mut curl = curl.map_err(|err| io::Error::other(format!("cannot run curl: {err}")))?;
    let read = read(&mut curl.stdout.take().expect("it is piped"));
    match (curl.wait()?, read?) {
        (status, read) if status.success() => Ok(read),
        (status, _) => Err(io::Error::other(format!("curl failed ({status})"))),
    }
}

/// Finds a file in the output of `sha256sum` or a similar program.
pub(crate) fn listed_checksum(list: &str, name: &str) -> Option<String> {
    let mut rows = list.lines().filter_map(|line| line.split_once(' '));
    let (sum, _) = rows.find(|(_, file)| file.trim().trim_start_matches('*') == name)?;
    Some(sum.to_lowercase())
}

#[cfg(test)]
pub(crate) mod server {
    use super::*;
    use std::collections::HashMap;
    use std::net::TcpListener;
    use std::sync::{Arc, Mutex};

    type Files = Arc<Mutex<HashMap<&'static str, Vec<u8>>>>;

    /// Returns the URL of a new HTTP server, and its files by path.
    pub(crate) fn start() -> (String, Files) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let files = Files::default();
        let served = files.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(io::Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let path = head[0].split(' ').nth(1).unwrap();
                let response = match served.lock().unwrap().get(path) {
                    Some(body) => [b"HTTP/1.0 200 OK\r\n\r\n", &body[..]].concat(),
                    None => "HTTP/1.0 404 Not Found\r\n\r\n".into(),
                };
                // The client may refuse the rest.
                let _ = stream.write_all(&response);
            }
        });
        (url, files)
    }
}
