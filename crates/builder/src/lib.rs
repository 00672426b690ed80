//! Builds images: carries out a Dockerfile's plan, and keeps the cache.
#![forbid(unsafe_code)]
