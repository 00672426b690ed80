//! Keeps keys out of projects. A deploy may upload any file of a project or copy it into an image, and whoever has the keys
//! of the backups can become root on every host.

use client::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A directory with one of these, or with a Compose file, is a project.
const BUILD_FILES: [&str; 2] = ["Dockerfile", "Containerfile"];
/// The directory in the home directory that the cure names.
const SAFE_PLACE: &str = ".keys";
/// The mode bit of a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

fn home() -> Option<PathBuf> {
    std::env::home_dir()?.canonicalize().ok()
}

/// The file that makes a project of a directory above the real path `path`.
///
/// A home directory may be a project too, but its hidden directories are where programs keep their keys, and the cure needs
/// such a place. What lies above it, or in the root or a shared directory, is not the user's project.
fn project_file(path: &Path, home: Option<&Path>) -> Option<PathBuf> {
    let may_be_project = |directory: &&Path| {
        let Some(home) = home.filter(|it| path.starts_with(it) && it.starts_with(directory)) else {
            let mode = directory.metadata().map_or(0, |it| it.permissions().mode());
            return directory.parent().is_some() && mode & STICKY == 0;
        };
        let top = path
            .ancestors()
            .skip(1)
            .find(|it| it.parent() == Some(home));
        let top = top.and_then(Path::file_name);
        *directory == home && !top.is_some_and(|it| it.as_encoded_bytes().starts_with(b"."))
    };
    let mut directories = path.ancestors().skip(1).filter(may_be_project);
    directories.find_map(|directory| {
        let names = compose::FILE_NAMES.into_iter().chain(BUILD_FILES);
        names.map(|it| directory.join(it)).find(|it| it.is_file())
    })
}

fn quoted(path: &Path) -> String {
    notation::words::quote(&path.to_string_lossy())
}

fn refusal(flag: &str, file: &Path, home: Option<&Path>) -> Option<String> {
    // The reader reports a missing file, and a pipe has no path.
    let real = file.canonicalize().ok().filter(|it| it.is_file())?;
    let marker = project_file(&real, home)?;
    let cure = match home.map(|it| it.join(SAFE_PLACE)) {
        Some(place) => {
            let name = real.file_name()?.to_string_lossy();
            // That directory may have the keys of another swarm.
            let numbered = (2..).map(|number| place.join(format!("{number}-{name}")));
            let mut names = [place.join(&*name)].into_iter().chain(numbered);
            let new = quoted(&names.find(|it| it.symlink_metadata().is_err())?);
            format!(
                "Move it, and repeat the command with {flag} {new}:\n  mkdir -p -m 700 {} && mv {} {new}",
                quoted(&place),
                quoted(&real)
            )
        }
        None => "Move it out of the project.".into(),
    };
    Some(format!(
        "{} is in the project of {}, so a deploy could upload it or copy it into an image. If one has, replace that key. {cure}",
        real.display(),
        marker.display()
    ))
}

/// Refuses a file with a key that is inside a project. `-` stands for the standard input, which may be a file too.
pub(crate) fn ensure_outside(flag: &str, file: &Path) -> Result<()> {
    let file = match file == Path::new("-") {
        true => Path::new("/dev/stdin"),
        false => file,
    };
    refusal(flag, file, home().as_deref()).map_or(Ok(()), |text| Err(Error::usage(text)))
}

/// Whether a new file at this path would be inside a project.
pub(crate) fn would_be_inside(file: &Path) -> bool {
    let file = std::path::absolute(file).unwrap_or_else(|_| file.into());
    let resolved = |above: &Path| {
        Some(
            above
                .canonicalize()
                .ok()?
                .join(file.strip_prefix(above).ok()?),
        )
    };
    let real = file.ancestors().find_map(resolved);
    real.is_some_and(|it| project_file(&it, home().as_deref()).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn tree(files: &str) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for file in files.split(' ').map(|it| root.join(it)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, file.to_str().unwrap()).unwrap();
        }
        (directory, root)
    }

    #[test]
    fn a_key_in_or_below_a_project_is_refused() {
        for (marker, key, is_refused) in [
            ("home/shop/compose.yaml", "home/shop/key", true),
            ("home/shop/docker-compose.yml", "home/shop/.a/b/key", true),
            ("srv/Dockerfile", "srv/a/key", true),
            ("home/shop/compose.yaml", "home/key", false),
            ("home/shop/compose.yaml", "home/shop2/key", false),
            ("home/compose.yaml", "home/key", true),
            ("home/compose.yaml", "home/.key", true),
            ("home/compose.yaml", "home/a/key", true),
            ("home/compose.yaml", "home/.docker/starling/key", false),
            ("home/.shop/compose.yaml", "home/.shop/key", true),
            ("Dockerfile", "home/.keys/key", false),
        ] {
            let (_kept, root) = tree(&format!("{marker} {key} home/other"));
            let (home, link) = (root.join("home"), root.join("link"));
            std::os::unix::fs::symlink(root.join(key), &link).unwrap();
            for file in [root.join(key), link] {
                let refused = refusal("--file", &file, Some(&home));
                assert_eq!(refused.is_some(), is_refused, "{marker} {key}");
            }
        }
    }

    #[test]
    fn the_cure_works_in_a_home_that_is_a_project_and_replaces_no_key() {
        let (_kept, home) = tree("compose.yaml it's .keys/it's");
        let text = refusal("--file", &home.join("it's"), Some(&home)).unwrap();
        let mut shell = std::process::Command::new("sh");
        let cure = shell.args(["-c", text.lines().last().unwrap()]);
        assert!(cure.status().unwrap().success(), "{text}");
        let moved = home.join(".keys/2-it's");
        assert!(text.contains(&format!("--file {}", quoted(&moved))));
        assert_eq!(refusal("--file", &moved, Some(&home)), None);
        for (file, origin) in [(moved, "it's"), (home.join(".keys/it's"), ".keys/it's")] {
            let content = fs::read_to_string(file).unwrap();
            assert_eq!(Path::new(&content), home.join(origin));
        }
    }
}
