//! Containers, images and networks of one host, on real processes. Needs root.

mod cli;
mod clients;
mod files;
mod hosts;
mod images;
mod inspect;
mod life;
mod like_docker;
mod nets;
mod options;
mod reach;
mod real_hosts;
mod remap;
mod snapshots;
mod streams;
mod volume_backups;
