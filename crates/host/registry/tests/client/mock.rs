//! A loopback registry whose responses, valid or not, are set by the test. Its threads exit with the test process.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A request: its first line and headers.
#[derive(Clone)]
pub(crate) struct Head {
    /// `GET`, `POST`
    pub(crate) method: String,
    /// The path, including the query.
    pub(crate) path: String,
    lines: Vec<String>,
    /// The request body.
    pub(crate) body: String,
}

impl Head {
    /// The value of a header; empty when it was not sent.
    pub(crate) fn header(&self, name: &str) -> &str {
        let found = self.lines.iter().find_map(|line| {
            let (key, value) = line.split_once(':')?;
            key.eq_ignore_ascii_case(name).then_some(value.trim())
        });
        found.unwrap_or_default()
    }

    /// The first byte of the requested range.
    pub(crate) fn from(&self) -> usize {
        let range = self.header("range").strip_prefix("bytes=");
        range
            .and_then(|range| range.split('-').next()?.parse().ok())
            .unwrap_or(0)
    }
}

/// A response.
pub(crate) struct Reply {
    /// The status code, such as 200.
    pub(crate) status: u16,
    /// Additional header lines.
    pub(crate) headers: Vec<String>,
    /// The content.
    pub(crate) body: Vec<u8>,
    /// The number of body bytes after which the connection is closed.
    pub(crate) cut: Option<usize>,
}

impl Reply {
    /// A response with this body.
    pub(crate) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: body.into(),
            cut: None,
        }
    }

    /// Adds a header.
    #[must_use]
    pub(crate) fn with(mut self, header: impl Into<String>) -> Self {
        self.headers.push(header.into());
        self
    }

    /// Closes the connection after this many bytes.
    #[must_use]
    pub(crate) fn cut(mut self, after: usize) -> Self {
        self.cut = Some(after);
        self
    }
}

/// A mock registry.
pub(crate) struct Mock {
    /// `127.0.0.1:port`
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<Head>>>,
}

impl Mock {
    /// Starts a plain HTTP server that responds to each request with the result of `answer`.
    pub(crate) fn start(answer: impl Fn(&Head) -> Reply + Send + Sync + 'static) -> Self {
        Self::wrapped(answer, |stream| Some(Box::new(stream)))
    }

    /// Closes every connection, like a port that does not serve a registry.
    pub(crate) fn silent() -> Self {
        Self::wrapped(|_| Reply::new(500, ""), |_| None)
    }

    /// Starts a server whose streams are wrapped by `wrap`, for TLS.
    pub(crate) fn wrapped(
        answer: impl Fn(&Head) -> Reply + Send + Sync + 'static,
        wrap: impl Fn(TcpStream) -> Option<Box<dyn Connection>> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let requests: Arc<Mutex<Vec<Head>>> = Arc::default();
        let (log, both) = (requests.clone(), Arc::new((answer, wrap)));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (log, both) = (log.clone(), both.clone());
                std::thread::spawn(move || {
                    let _ = stream.set_read_timeout(Some(Duration::from_secs(10)));
                    if let Some(mut stream) = both.1(stream) {
                        // A client that speaks TLS to a plain registry is disconnected.
                        let _ = serve(&mut *stream, &both.0, &log);
                    }
                });
            }
        });
        Self { address, requests }
    }

    /// All requests so far.
    pub(crate) fn requests(&self) -> Vec<Head> {
        self.requests
            .lock()
            .expect("the lock is not poisoned")
            .clone()
    }

    /// Counts the requests whose path contains `part`.
    pub(crate) fn count(&self, part: &str) -> usize {
        let requests = self.requests();
        requests
            .iter()
            .filter(|head| head.path.contains(part))
            .count()
    }
}

/// A stream in both directions.
pub(crate) trait Connection: Read + Write {}
impl<T: Read + Write> Connection for T {}

fn serve(
    stream: &mut dyn Connection,
    answer: &dyn Fn(&Head) -> Reply,
    log: &Mutex<Vec<Head>>,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        // The first byte of a TLS handshake is not a letter.
        if stream.read(&mut byte)? == 0 || (head.is_empty() && byte[0] == 0x16) {
            return Ok(());
        }
        head.push(byte[0]);
    }
    let text = String::from_utf8_lossy(&head).into_owned();
    let mut lines = text.lines().map(str::to_owned);
    let first = lines.next().unwrap_or_default();
    let mut words = first.split(' ').map(str::to_owned);
    let mut request = Head {
        method: words.next().unwrap_or_default(),
        path: words.next().unwrap_or_default(),
        lines: lines.collect(),
        body: String::new(),
    };
    let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
    stream.read_exact(&mut body)?;
    request.body = String::from_utf8_lossy(&body).into_owned();
    log.lock()
        .expect("the lock is not poisoned")
        .push(request.clone());
    let reply = answer(&request);
    let mut out = format!(
        "HTTP/1.1 {} x\r\nConnection: close\r\nContent-Length: {}\r\n",
        reply.status,
        reply.body.len()
    );
    for header in &reply.headers {
        out.push_str(header);
        out.push_str("\r\n");
    }
    stream.write_all(out.as_bytes())?;
    stream.write_all(b"\r\n")?;
    let sent = reply.cut.unwrap_or(reply.body.len()).min(reply.body.len());
    stream.write_all(&reply.body[..sent])?;
    stream.flush()
}
