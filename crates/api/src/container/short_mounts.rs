//! The short mount syntax: `-v source:target:options` and `--tmpfs target:options`.

use super::invalid;
use crate::ApiError;
use engine::{MountConfig, MountKind, MountOrigin, ReadOnlyRecursion, VolumeMount};

/// The options of `-v`, at most one from each group. The last two groups have no effect: SELinux labels do not keep
/// containers from accessing files, and a bind mount has no cache of its own.
const OPTIONS: [&[&str]; 5] = [
    &["ro", "rw"],
    &[
        "private", "rprivate", "slave", "rslave", "shared", "rshared",
    ],
    &["nocopy"],
    &["z", "Z"],
    &["consistent", "cached", "delegated"],
];

/// An entry of `Binds`.
pub(super) fn bind(text: &str, driver: &str) -> Result<MountConfig, ApiError> {
    let (source, target, mode) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, mode] if !source.is_empty() => (source, target, mode),
        _ => return invalid(format!("invalid volume specification: '{text}'")),
    };
    if !target.starts_with('/') {
        return invalid(format!(
            "invalid volume specification: '{text}': invalid mount path: '{target}' mount path must be absolute"
        ));
    }
    let Some([access, propagation, no_copy, ..]) = options(mode) else {
        return invalid(format!("invalid mode: {mode}"));
    };
    let kind = match source.starts_with('/') {
        true if no_copy.is_empty() => MountKind::Bind {
            source: source.into(),
            propagation: propagation.into(),
            recursive: true,
            create_source: true,
            recursion: ReadOnlyRecursion::IfPossible,
        },
        false if propagation.is_empty() => MountKind::Volume(VolumeMount {
            name: source.into(),
            no_copy: !no_copy.is_empty(),
            driver: driver.into(),
            ..VolumeMount::default()
        }),
        _ => {
            return invalid(format!(
                "invalid volume specification: '{text}': nocopy applies only to volumes, and propagation only to host paths"
            ));
        }
    };
    Ok(MountConfig {
        target: target.into(),
        read_only: access == "ro",
        kind,
        origin: MountOrigin::Short(text.into()),
    })
}

/// The option given from each group of [`OPTIONS`].
fn options(mode: &str) -> Option<[&str; OPTIONS.len()]> {
    let mut given = [""; OPTIONS.len()];
    for word in mode.split_terminator(',') {
        let kind = OPTIONS.iter().position(|words| words.contains(&word))?;
        if !std::mem::replace(&mut given[kind], word).is_empty() {
            return None;
        }
    }
    Some(given)
}

/// An entry of `Tmpfs`.
pub(super) fn tmpfs(target: &str, text: &str) -> MountConfig {
    let options: Vec<String> = text.split_terminator(',').map(str::to_owned).collect();
    let access = options.iter().rfind(|it| *it == "ro" || *it == "rw");
    MountConfig {
        target: target.into(),
        read_only: access.is_some_and(|it| it == "ro"),
        kind: MountKind::Tmpfs {
            size: None,
            mode: None,
            options,
        },
        origin: MountOrigin::Short(text.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slash_distinguishes_a_path_from_a_volume() {
        let path = bind("/srv:/data:ro,rslave,z", "").unwrap();
        assert!(path.read_only);
        assert!(
            matches!(path.kind, MountKind::Bind { propagation, .. } if propagation == "rslave")
        );
        let volume = bind("srv:/data:nocopy", "").unwrap();
        assert!(!volume.read_only);
        assert!(matches!(volume.kind, MountKind::Volume(it) if it.name == "srv" && it.no_copy));
    }

    #[test]
    fn typos_are_refused() {
        for text in [
            "",
            ":/a",
            "/a:",
            "/a:ro",
            "/a:/b:ro,rw",
            "/a:/b:or",
            "/a:/b:nocopy",
            "v:/b:shared",
            "/a:/b:ro:z",
        ] {
            assert!(bind(text, "").is_err(), "{text}");
        }
    }
}
