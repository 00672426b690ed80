//! The HTTP router: TLS, HTTP/1.1 and HTTP/2 in front of tasks.

#![forbid(unsafe_code)]
