//! An S3 server in memory, which can refuse all changes from a chosen one on.
//!
//! Where providers differ, it behaves as the strictest one, like `scripts/lib/counting-s3.py`.

use model::backup::S3Access;
use model::volume::backup::Location;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// How many more writes and deletions succeed; all if absent.
    pub(super) changes_left: Option<usize>,
    pub(super) refuses_lists: bool,
    /// What the names of the files that cannot be read begin with.
    pub(super) unreadable: Option<&'static str>,
    pub(super) ranges: Ranges,
    /// The most files on a page of a list, instead of 1,000.
    pub(super) page_size: Option<usize>,
    /// The bytes of the largest file that it accepts, as behind a proxy.
    pub(super) max_bytes: Option<usize>,
    /// Lines that it adds to the head of each answer.
    pub(super) headers: &'static str,
    /// The requests so far, such as `GET data/config` or `LIST data/index`.
    pub(super) requests: Vec<String>,
    pub(super) before_request: Option<Hook>,
}

/// Gets a request as [`State::requests`] has it, and may change the files.
type Hook = Box<dyn FnMut(&str, &mut BTreeMap<String, Vec<u8>>) + Send>;

/// How the server answers a request for a range.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Ranges {
    #[default]
    Served,
    /// With the status 200, as `rclone serve s3` does.
    Unmarked,
    /// With the whole file.
    Ignored,
    /// With the status 206, and the start of the file.
    Misplaced,
}

pub(super) struct Bucket(Arc<Mutex<State>>, pub(super) Location);

impl Bucket {
    pub(super) fn start() -> Bucket {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let location = Location {
            destination: "s3://bucket".into(),
            s3: Some(S3Access {
                endpoint: format!("http://{}", listener.local_addr().unwrap()),
                region: "here".into(),
                ca_pem: String::new(),
                access_key: "a".into(),
                secret_key: "b".into(),
            }),
        };
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let state = shared.clone();
                std::thread::spawn(move || serve(stream?, &state));
            }
        });
        Bucket(state, location)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

fn serve(stream: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(&stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let length = between(&head, "content-length: ", "\r").map_or(0, |it| it.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let mut state = state.lock().unwrap();
    let (mut status, body) = answer(&head, body, &mut state);
    let mut range = String::new();
    if status == 206 && state.ranges == Ranges::Unmarked {
        let first: usize = between(&head, "range: bytes=", "-")
            .unwrap()
            .parse()
            .unwrap();
        range = format!(
            "content-range: bytes {first}-{}/*\r\n",
            first + body.len() - 1
        );
        status = 200;
    }
    let headers = state.headers;
    drop(state);
    let head = format!(
        "HTTP/1.0 {status} -\r\n{range}{headers}content-length: {}\r\n\r\n",
        body.len()
    );
    (&stream).write_all(&[head.as_bytes(), &body].concat())
}

fn between<'a>(text: &'a str, start: &str, ends: &str) -> Option<&'a str> {
    text.split_once(start)?
        .1
        .split(|it| ends.contains(it))
        .next()
}

fn parameter(head: &str, name: &str) -> Option<String> {
    between(head, name, "& ").map(|it| it.replace("%2F", "/"))
}

fn page(head: &str, prefix: &str, state: &State) -> String {
    let after = parameter(head, "continuation-token=").unwrap_or_default();
    let asked = parameter(head, "max-keys=").map(|it| it.parse().unwrap());
    let size = asked.or(state.page_size).unwrap_or(1000);
    // A folder has no size.
    let mut entries = BTreeMap::new();
    for (key, file) in &state.files {
        match key.strip_prefix(prefix).map(|it| it.split_once('/')) {
            Some(Some((folder, _))) if head.contains("delimiter=") => {
                entries.insert(format!("{prefix}{folder}/"), None)
            }
            Some(_) => entries.insert(key.clone(), Some(file.len())),
            None => None,
        };
    }
    entries.retain(|key, _| *key > after);
    let mut list = "<ListBucketResult>".to_owned();
    for (key, size) in entries.iter().take(size) {
        list += &match size {
            Some(size) => format!("<Contents><Key>{key}</Key><Size>{size}</Size></Contents>"),
            None => format!("<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"),
        };
    }
    if let Some(last) = entries
        .keys()
        .nth(size - 1)
        .filter(|_| entries.len() > size)
    {
        list += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
    }
    list + "</ListBucketResult>"
}

fn answer(head: &str, body: Vec<u8>, state: &mut State) -> (u16, Vec<u8>) {
    let key = between(head, "/bucket/", "?").unwrap();
    let request = match parameter(head, "prefix=") {
        Some(prefix) => format!("LIST {}", prefix.trim_end_matches('/')),
        None => format!("{} {key}", head.split(' ').next().unwrap()),
    };
    if let Some(hook) = &mut state.before_request {
        hook(&request, &mut state.files);
    }
    state.requests.push(request);
    // As Amazon and Ceph do.
    if head.starts_with("PUT") && !head.contains("content-length: ") {
        return (411, b"<Code>MissingContentLength</Code>".into());
    }
    if state.max_bytes.is_some_and(|it| body.len() > it) {
        return (413, Vec::new());
    }
    if !head.starts_with("GET") {
        match &mut state.changes_left {
            Some(0) => return (403, Vec::new()),
            Some(left) => *left -= 1,
            None => {}
        }
        if head.starts_with("PUT") {
            state.files.insert(key.into(), body);
        } else if state.files.remove(key).is_none() {
            // As Google does.
            return (404, "<Code>NoSuchKey</Code>".into());
        }
        return (200, Vec::new());
    }
    if let Some(prefix) = parameter(head, "prefix=") {
        let status = if state.refuses_lists { 403 } else { 200 };
        return (status, page(head, &prefix, state).into());
    }
    if state.unreadable.is_some_and(|it| key.starts_with(it)) {
        return (403, Vec::new());
    }
    let range = between(head, "range: bytes=", "\r").and_then(|it| it.split_once('-'));
    match (
        state.files.get(key),
        range.filter(|_| state.ranges != Ranges::Ignored),
    ) {
        (None, _) => (404, "<Code>NoSuchKey</Code>".into()),
        (Some(file), None) => (200, file.clone()),
        (Some(file), Some((first, last))) => {
            let end = file.len().min(last.parse::<usize>().unwrap() + 1);
            let first: usize = first.parse().unwrap();
            match state.ranges {
                _ if first >= end => (416, "<Code>InvalidRange</Code>".into()),
                Ranges::Misplaced => (206, file[..end - first].into()),
                _ => (206, file[first..end].into()),
            }
        }
    }
}
