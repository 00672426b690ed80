//! Compose files: loaded, merged, checked, and planned as containers or services.
#![forbid(unsafe_code)]
