//! Dockerfiles and .dockerignore: parsed, checked, and planned as a graph of steps.
#![forbid(unsafe_code)]
