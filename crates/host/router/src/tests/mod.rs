//! A router on loopback. The tests play both clients and tasks, mostly byte by byte.

mod balancers;
mod balancing;
mod forward_auth;
mod http2;
mod limits;
mod logins;
mod options;
mod panics;
mod queue;
mod requests;
mod slow;
mod support;
mod tls_tasks;
mod updates;
mod upstreams;
