//! The one way to protect a volume that messages advise: `--protect` for a stack, and its labels for any other service.

use model::Service;
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use notation::mounts::{PROTECTED_STANDBY, protected_backups};

/// The advice for a service of a stack. `None` without a stack, or if the option is in force and has not helped.
pub fn deploy_protected(service: &Service) -> Option<String> {
    let labels = &service.spec.labels;
    if model::stack::is_protected(labels) {
        return None;
    }
    let stack = model::stack::of(labels)?;
    Some(format!(
        "deploy stack {stack} with 'starling stack deploy --protect'"
    ))
}

/// The label for standbys that `--protect` would set.
pub fn standby_label() -> String {
    format!("{STANDBY_LABEL}={PROTECTED_STANDBY}")
}

/// The label for backups that `--protect` would set, for a volume with synchronous standbys or without.
pub fn backup_label(is_sync: bool) -> String {
    let value = protected_backups(if is_sync { "auto" } else { "1h" });
    format!("{BACKUP_LABEL}={value}")
}

/// The advice for a service whose volumes need standbys.
pub fn get_standbys(service: &Service) -> String {
    deploy_protected(service)
        .unwrap_or_else(|| format!("label service {} {}", service.spec.name, standby_label()))
}
