mod guards;
mod random;
mod reads;
mod removed;
mod secrets_and_configs;
mod services;
mod size;
