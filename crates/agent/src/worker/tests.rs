pub(crate) mod bench;
mod health;
mod ladder;
mod random;
mod restart;
mod secrets_and_configs;
mod stream;
