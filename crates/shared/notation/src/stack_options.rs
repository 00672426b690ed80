//! The options that a stack remembers from one deploy to the next, and the labels in which its services have them.

use crate::conditions::ACCEPTED_LABEL;
use crate::mounts::{HOST_LABEL, PROTECTED_LABEL};
use std::collections::BTreeMap;

/// The label with the paths of `--upload`, as a JSON list.
pub const UPLOAD_LABEL: &str = "starling.stack.upload";
/// The same for `--omit`.
pub const OMIT_LABEL: &str = "starling.stack.omit";
/// The label with the value of `--backup-every`.
pub const BACKUP_EVERY_LABEL: &str = "starling.stack.backup-every";
/// The label of a stack with `--absolute-volumes`.
pub const ABSOLUTE_VOLUMES_LABEL: &str = "starling.stack.absolute-volumes";
/// The label with a service's names from `--https`, as `HOST:PORT,HOST:PORT/PATH`.
pub const HTTPS_LABEL: &str = "starling.stack.https";
/// The label with the value of `--traefik-routes`, as `true` or `false`.
pub const TRAEFIK_ROUTES_LABEL: &str = "starling.stack.traefik-routes";
/// The value of [`HOST_LABEL`] in a stack with `--spread`.
pub const ANY_HOST: &str = "any";

type Texts = BTreeMap<String, String>;

/// The flags of `stack deploy` that need not be repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackOptions {
    /// The value of `--protect`; absent if the stack is not protected.
    pub protect: Option<String>,
    /// `--spread`.
    pub spread: bool,
    /// `--backup-every`.
    pub backup_every: Option<String>,
    /// `--absolute-volumes`.
    pub absolute_volumes: bool,
    /// `--traefik-routes`.
    pub traefik_routes: Option<bool>,
    /// The paths of `--upload`.
    pub upload: Vec<String>,
    /// The paths of `--omit`.
    pub omit: Vec<String>,
    /// The value of [`HTTPS_LABEL`], by the name of the service.
    pub https: Texts,
    /// The value of [`ACCEPTED_LABEL`], by the name of the service.
    pub accepted: Texts,
}

/// The variables that begin with this are settings of the client.
pub const LOADER_PREFIX: &str = "COMPOSE_";
/// The bytes of a variable's name.
const MAX_VARIABLE_NAME: usize = 255;

/// Whether a service with these labels, or one of its tasks, belongs to a protected stack.
pub fn is_protected(labels: &Texts) -> bool {
    labels.get(PROTECTED_LABEL).is_some_and(|it| it != "false")
}

/// Checks the name of a variable that the swarm is to keep for a stack.
///
/// # Errors
/// The text does not repeat an invalid name, which may be a misplaced password.
pub fn check_variable(name: &str) -> Result<(), String> {
    let is_plain = |it: char| it.is_alphanumeric() || "_.-[]/".contains(it);
    if name.is_empty() || name.len() > MAX_VARIABLE_NAME || !name.chars().all(is_plain) {
        return Err(format!(
            "a variable's name must have 1 to {MAX_VARIABLE_NAME} letters, digits or _ . -"
        ));
    }
    match name.starts_with(LOADER_PREFIX) {
        true => Err(format!(
            "{name} would choose the files of other people's deploys: pass -c, --env-file or --profile, which a protected stack remembers"
        )),
        false => Ok(()),
    }
}

impl StackOptions {
    /// Reads the names and labels of a stack's services. If they disagree, the first one that has a label counts.
    pub fn of<'a>(services: impl Iterator<Item = (&'a String, &'a Texts)> + Clone) -> StackOptions {
        let label = |key| services.clone().find_map(|(_, labels)| labels.get(key));
        let paths = |key| label(key).and_then(|it| serde_json::from_str(it).ok());
        let by_service = |key| {
            let own = |(name, labels): (&String, &Texts)| {
                labels.get(key).map(|it| (name.clone(), it.clone()))
            };
            services.clone().filter_map(own).collect()
        };
        StackOptions {
            protect: (services.clone())
                .find(|(_, labels)| is_protected(labels))
                .map(|(_, labels)| labels[PROTECTED_LABEL].clone()),
            spread: label(HOST_LABEL).is_some_and(|it| it == ANY_HOST),
            backup_every: label(BACKUP_EVERY_LABEL).cloned(),
            absolute_volumes: label(ABSOLUTE_VOLUMES_LABEL).is_some(),
            traefik_routes: label(TRAEFIK_ROUTES_LABEL).map(|it| it == "true"),
            upload: paths(UPLOAD_LABEL).unwrap_or_default(),
            omit: paths(OMIT_LABEL).unwrap_or_default(),
            https: by_service(HTTPS_LABEL),
            accepted: by_service(ACCEPTED_LABEL),
        }
    }
}
