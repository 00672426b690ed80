//! Decides what the router does with a request.

#![forbid(unsafe_code)]
