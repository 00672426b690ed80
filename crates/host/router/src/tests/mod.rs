//! A router on loopback. The tests play both clients and tasks, mostly byte by byte.

mod balancing;
mod http2;
mod logins;
mod options;
mod panics;
mod requests;
mod slow;
mod support;
mod targets;
mod updates;
