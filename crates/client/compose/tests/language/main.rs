//! The loader, and the conversion to containers and stacks.

mod containers;
mod devices;
mod fuzz;
mod keys;
mod names;
mod own_keys;
mod properties;
mod protect;
mod routes;
mod scenarios;
mod schedules;
mod writers;

use compose::{Error, Loaded, Options, Texts};

/// Loads files that are stored in `/app`.
fn load(files: &[(&str, &str)]) -> Result<Loaded, Error> {
    let files: Texts = files
        .iter()
        .map(|(name, text)| (format!("/app/{name}"), (*text).to_owned()))
        .collect();
    let options = Options {
        working_directory: "/app".into(),
        profiles: vec!["*".into()],
        ..Options::default()
    };
    compose::load(&options, &files)
}
