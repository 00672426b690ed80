//! Backups of a swarm: the file format, its encryption, directories and S3 buckets.
#![forbid(unsafe_code)]
