//! The AppArmor label that a process gets at exec.

use std::io;

use super::apparmor::{self, AppArmor, DEFAULT_PROFILE};
use super::error::{Context, SetupError};
use crate::spec::ContainerSpec;

const UNCONFINED: &str = "unconfined";

/// Validates the spec's labels. A container must never run with less confinement than requested.
pub(crate) fn validate(spec: &ContainerSpec) -> Result<(), String> {
    if let Some(profile) = &spec.apparmor_profile {
        if profile.is_empty() || profile.contains(['\0', '\n']) {
            return Err("the AppArmor profile's name is empty or has a NUL or newline".into());
        }
        if profile != UNCONFINED && !AppArmor::new().is_active() {
            return Err(format!(
                "the AppArmor profile \"{profile}\" cannot be set: AppArmor is not active on this host"
            ));
        }
    }
    Ok(())
}

/// Requests a profile change at the next exec, which also applies to this process's children. Call it while the process
/// can see the host and has all capabilities: without CAP_MAC_OVERRIDE, a host with
/// `apparmor_restrict_unprivileged_unconfined` stacks the profile on `unconfined`, which a custom profile may not
/// expect. Later kernels check at exec, and stack it anyway.
pub(super) fn request(spec: &ContainerSpec, module: &AppArmor) -> Result<(), SetupError> {
    request_profile(choose(spec, module)?)
}

/// As [`request`], for the result of [`choose`].
pub(super) fn request_profile(profile: Option<&str>) -> Result<(), SetupError> {
    let Some(profile) = profile else {
        return Ok(());
    };
    let files = ["/proc/self/attr/apparmor/exec", "/proc/self/attr/exec"];
    match write(&files, &format!("exec {profile}")) {
        // The process then keeps the supervisor's profile.
        Err(_) if profile == UNCONFINED => Ok(()),
        other => other
            .context(|| format!("cannot set the AppArmor profile \"{profile}\" (is it loaded?)")),
    }
}

/// Selects the profile. Loads Docker's profile if it is selected and missing.
pub(super) fn choose<'a>(
    spec: &'a ContainerSpec,
    module: &AppArmor,
) -> Result<Option<&'a str>, SetupError> {
    Ok(match spec.apparmor_profile.as_deref() {
        _ if !module.is_active() => None,
        Some(profile) if profile != DEFAULT_PROFILE => Some(profile),
        None if spec.privileged => Some(UNCONFINED),
        None if module.default() != apparmor::Default::Profile => None,
        _ => {
            module.ensure_loaded().map_err(SetupError::new)?;
            Some(DEFAULT_PROFILE)
        }
    })
}

/// Writes to the first of the files that exists. Older kernels have a single file for all security modules.
fn write(files: &[&str], text: &str) -> io::Result<()> {
    let mut result = Err(io::ErrorKind::NotFound.into());
    for file in files {
        result = std::fs::OpenOptions::new()
            .write(true)
            .open(file)
            .and_then(|mut file| io::Write::write_all(&mut file, text.as_bytes()));
        match &result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            _ => break,
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::super::apparmor::tests::host;
    use super::*;
    use crate::spec::{LogFile, Rootfs};

    #[test]
    fn programs_get_dockers_profile_unless_they_ask_for_another() {
        let rootfs = Rootfs::Overlay {
            lower: Vec::new(),
            upper: "/u".into(),
            work: "/w".into(),
            merged: "/m".into(),
        };
        let log = LogFile::json_file("/l");
        let plain = ContainerSpec::new("a", rootfs, Vec::new(), "/", log);
        let check = |module: &AppArmor, change: fn(&mut ContainerSpec)| {
            let mut spec = plain.clone();
            change(&mut spec);
            choose(&spec, module).unwrap().map(str::to_owned)
        };
        let (_directory, module) = host("");
        assert_eq!(check(&module, |_| ()).as_deref(), Some("docker-default"));
        let own = check(&module, |spec| spec.apparmor_profile = Some("web".into()));
        assert_eq!(own.as_deref(), Some("web"));
        let open = check(&module, |spec| spec.privileged = true);
        assert_eq!(open.as_deref(), Some("unconfined"));
        let nowhere = tempfile::tempdir().unwrap();
        assert_eq!(check(&AppArmor::at(nowhere.path()), |_| ()), None);
    }
}
