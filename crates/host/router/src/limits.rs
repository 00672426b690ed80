//! The limits on clients and tasks. None limits the total time of a request.

use std::time::Duration;

/// The maximum bytes of a request's headers: enough for large cookies and Kerberos tickets.
pub(crate) const MAX_HEAD_BYTES: usize = 32 << 10;
/// The maximum number of a request's headers. It equals hyper's limit for HTTP/1.
pub(crate) const MAX_HEADERS: usize = 100;
/// The most bytes that are read ahead for one message in one direction.
pub(crate) const BUFFER_BYTES: usize = 64 << 10;
/// The maximum streams of an HTTP/2 connection, from a client or to a task. RFC 9113 recommends no fewer.
pub(crate) const MAX_STREAMS: u32 = 100;
/// The bytes that the peer may send ahead on one HTTP/2 stream.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// The descriptors that are kept for listeners, runtimes and the log.
const RESERVED_DESCRIPTORS: u64 = 256;
/// The most threads that serve connections. More would only add copies of the routing table and of the pools of connections.
const MAX_THREADS: usize = 32;
/// The bytes of the host's memory for each connection. An idle one needs a fraction of that.
const MEMORY_PER_CONNECTION: u64 = 64 << 10;
/// The bytes of the host's memory for each request of one client. That is more than its window and buffers hold.
const MEMORY_PER_REQUEST: u64 = 1 << 20;
/// The bytes of the host's memory for each gzip encoder, which needs about a twentieth of that.
const MEMORY_PER_ENCODER: u64 = 8 << 20;
/// The bytes of memory that are assumed if the host has less, or does not tell.
const LEAST_MEMORY: u64 = 1 << 30;
/// The lowest value of [`Limits::client_requests`]: enough for a few full HTTP/2 connections.
const LEAST_REQUESTS: usize = 3 * MAX_STREAMS as usize;

/// The limits that tests and benchmarks change.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of threads that serve connections.
    pub threads: usize,
    /// The maximum number of connections from clients.
    pub connections: usize,
    /// The maximum requests in progress of one client address on each thread, unless it is a trusted proxy. Threads get
    /// connections in turn, so they need no common count.
    pub client_requests: usize,
    /// The maximum number of responses that are being compressed. Others are sent as they are.
    pub encoders: usize,
    /// How many password checks of one client address may have failed, been abandoned or be in progress. One browser can
    /// begin a hundred at once.
    pub guesses: u32,
    /// The time for a TLS handshake.
    pub handshake: Duration,
    /// The time for the headers of a connection's first request, and for later ones in HTTP/1 from their first byte.
    pub head: Duration,
    /// How long a connection without requests stays open. Longer than in most clients, so that they close first.
    pub idle: Duration,
    /// How long a client may send nothing of a request's body, or read nothing of what waits for it.
    pub stall: Duration,
    /// How long connecting to a task may take before the router also begins to connect to another task.
    pub hedge: Duration,
    /// The time for a connection to a task. It allows for one lost SYN.
    pub connect: Duration,
    /// How long a task's host may acknowledge nothing.
    pub silence: Duration,
    /// How long a task is avoided after a connection to it has failed.
    pub avoid: Duration,
    /// The longest idle time of a connection that is reused for a request that cannot be repeated. The task may be closing
    /// a connection that was idle for longer.
    pub fresh: Duration,
    /// How long a request waits for a task.
    pub queue: Duration,
    /// How long a service may lack tasks before its requests no longer wait.
    pub gap: Duration,
    /// The maximum requests on each thread that wait for a task. One service may have half of them.
    pub queued: usize,
}

impl Default for Limits {
    /// Derives the limits from the host's cores and memory. Call this early, because a process cannot read them once it has
    /// dropped its privileges.
    fn default() -> Limits {
        use nix::sys::resource::{Resource, getrlimit};
        let descriptors = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft);
        // Each client may need a connection to a task.
        let connections = descriptors
            .saturating_sub(RESERVED_DESCRIPTORS)
            .max(descriptors / 2)
            / 2;
        let connections = usize::try_from(connections).unwrap_or(usize::MAX);
        let memory = nix::sys::sysinfo::sysinfo().map_or(0, |it| it.ram_total());
        let one_per =
            |bytes: u64| usize::try_from(memory.max(LEAST_MEMORY) / bytes).unwrap_or(usize::MAX);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = cores.min(MAX_THREADS);
        // One client may use at most half of the descriptors for connections to tasks, so that the others keep the rest.
        let requests = one_per(MEMORY_PER_REQUEST).min(connections / 2);
        Limits {
            threads,
            connections: connections.min(one_per(MEMORY_PER_CONNECTION)),
            client_requests: (requests / threads).max(LEAST_REQUESTS),
            encoders: one_per(MEMORY_PER_ENCODER),
            guesses: 128,
            handshake: Duration::from_secs(10),
            head: Duration::from_secs(15),
            idle: Duration::from_secs(120),
            stall: Duration::from_secs(60),
            hedge: Duration::from_millis(250),
            connect: Duration::from_secs(2),
            silence: Duration::from_secs(30),
            avoid: Duration::from_secs(3),
            fresh: Duration::from_secs(1),
            queue: model::network::QUEUE_TIME,
            gap: model::network::LONGEST_GAP,
            // As many as one client may have, which leaves connections and memory to the services that have tasks.
            queued: (requests / threads).max(LEAST_REQUESTS),
        }
    }
}
