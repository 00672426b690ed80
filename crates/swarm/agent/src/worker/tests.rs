pub(crate) mod fixture;
mod health;
mod random;
mod reach;
mod restart;
mod secrets_and_configs;
mod states;
mod stream;
mod unready;
