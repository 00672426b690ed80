//! Detects dockerd's directories, which a `daemon.json` copied from Docker often names. They have subdirectories with
//! the same names as ours (`volumes`, `swarm`, `netns`), whose contents this daemon would mistake for its own
//! leftovers. Also warns where Docker's well-known paths do not have the effect that they have with Docker.

use anyhow::{Context, bail};
use std::io::ErrorKind;
use std::path::Path;

/// dockerd's default data root.
const DATA_ROOT: &str = "/var/lib/docker";
/// dockerd's default configuration file.
const CONFIG_FILE: &str = "etc/docker/daemon.json";
/// The paths by which the package also recognizes an installed dockerd.
const PROGRAMS: [&str; 4] = [
    "usr/bin/dockerd",
    "usr/sbin/dockerd",
    "usr/local/bin/dockerd",
    "snap/docker",
];
/// Files of dockerd's data root, with either image store. A volume of ours with such a name would be a directory.
const DATA_FILES: [&str; 4] = [
    "volumes/metadata.db",
    "network/files/local-kv.db",
    "buildkit/cache.db",
    "swarm/docker-state.json",
];
/// Directories of dockerd's data root.
const DATA_DIRECTORIES: [&str; 2] = ["image", "overlay2"];
/// Every version of Starling creates this directory in its data root.
const OWN_DATA: &str = "images/records";
/// A directory of dockerd's exec root.
const EXEC_DIRECTORY: &str = "libnetwork";
/// Every version of Starling creates this file in its exec root.
const OWN_EXEC: &str = "supervisor.log";

/// Refuses dockerd's directories without writing anything. A directory that an earlier version of Starling has used
/// also holds our data, and is accepted.
pub(crate) fn refuse_its_directories(data_root: &Path, exec_root: &Path) -> anyhow::Result<()> {
    if let Some(found) = sign_of_data_root(data_root)?
        && is_directory(&data_root.join(OWN_DATA))?.is_none()
    {
        bail!(
            "{} is Docker's data root (it has {found}), which Starling cannot use; nothing was changed. Remove data-root \
             from daemon.json and the flags, or name an empty directory. Bring images over with 'docker save' and \
             'starling load', and copy the files of volumes",
            data_root.display()
        );
    }
    if is_directory(&exec_root.join(EXEC_DIRECTORY))? == Some(true)
        && is_directory(&exec_root.join(OWN_EXEC))?.is_none()
    {
        bail!(
            "{} is Docker's exec root (it has {EXEC_DIRECTORY}); nothing was changed. Remove exec-root from daemon.json \
             and the flags, or name an empty directory",
            exec_root.display()
        );
    }
    Ok(())
}

/// The warning for a data root that holds both Docker's data and ours.
pub(crate) fn warning(data_root: &Path) -> Option<String> {
    let found = sign_of_data_root(data_root).ok()??;
    Some(format!(
        "the data root {} is Docker's too (it has {found}): volumes of the same name are shared, and either daemon can \
         remove them. Move to a data root of its own",
        data_root.display()
    ))
}

/// The warning for a `daemon.json` of Docker below `root` that no daemon reads, unless the file `own` has the same text.
pub(crate) fn config_warning(root: &Path, own: &Path) -> Option<String> {
    let unread = root.join(CONFIG_FILE);
    let text = std::fs::read(&unread).ok()?;
    let is_read = PROGRAMS.iter().any(|path| root.join(path).exists())
        || std::fs::read(own).is_ok_and(|own| own == text);
    (!is_read).then(|| {
        format!(
            "{} has no effect: move its settings to {}, delete it, and restart the daemon",
            unread.display(),
            own.display()
        )
    })
}

/// The warning for a bind of a path in Docker's data root that does not lead into ours.
pub(crate) fn bind_warning(source: &Path, data_root: &Path) -> Option<String> {
    let below = source.strip_prefix(DATA_ROOT).ok()?;
    // The source itself may not exist yet.
    let real = source.ancestors().find_map(|it| it.canonicalize().ok())?;
    (!real.starts_with(data_root.canonicalize().ok()?)).then(|| {
        format!(
            "the bind source {} is not in this daemon's data root, so it shows none of its containers and volumes: use {}",
            source.display(),
            data_root.join(below).display()
        )
    })
}

fn sign_of_data_root(data_root: &Path) -> anyhow::Result<Option<&'static str>> {
    let files = DATA_FILES.map(|name| (name, false));
    for (name, directory) in files
        .into_iter()
        .chain(DATA_DIRECTORIES.map(|it| (it, true)))
    {
        if is_directory(&data_root.join(name))? == Some(directory) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Returns `None` if the path does not exist.
fn is_directory(path: &Path) -> anyhow::Result<Option<bool>> {
    match std::fs::metadata(path) {
        Ok(found) => Ok(Some(found.is_dir())),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(error).with_context(|| format!("cannot access {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_daemon_json_that_no_daemon_reads_causes_a_warning() {
        let root = std::env::temp_dir().join(format!("starling-root-{}", std::process::id()));
        let (root, own) = (root.as_path(), root.join("own.json"));
        let write = |path: &str, text: &str| {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
            config_warning(root, &own)
        };
        assert_eq!(config_warning(root, &own), None);
        let warning = write(CONFIG_FILE, r#"{"debug": true}"#).unwrap();
        assert!(warning.contains("daemon.json has no effect"), "{warning}");
        assert_eq!(write("own.json", r#"{"debug": true}"#), None);
        assert_eq!(write("own.json", "{}"), Some(warning));
        assert_eq!(write("usr/sbin/dockerd", ""), None);
        fs::remove_dir_all(root).unwrap();
    }
}
