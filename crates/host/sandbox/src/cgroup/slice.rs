//! The cgroups of systemd's slices.

const SUFFIX: &str = ".slice";
/// The longest name of a unit, in bytes.
const MAX_NAME: usize = 255;

/// The cgroup of the slice with this name, in which each dash begins a child: `a-b.slice` is `/a.slice/a-b.slice`.
/// Returns `None` for a path, and for any other name.
pub fn slice_path(name: &str) -> Option<String> {
    let stem = name.strip_suffix(SUFFIX)?;
    if stem == "-" {
        return Some("/".into());
    }
    if name.len() > MAX_NAME || stem.contains('/') || stem.split('-').any(str::is_empty) {
        return None;
    }
    let parents = stem.match_indices('-').map(|(at, _)| &stem[..at]);
    let parts = parents.chain([stem]).flat_map(|stem| ["/", stem, SUFFIX]);
    Some(parts.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_is_below_the_slices_in_its_name() {
        for (name, path) in [
            ("app.slice", "/app.slice"),
            ("a-b-c.slice", "/a.slice/a-b.slice/a-b-c.slice"),
            ("-.slice", "/"),
        ] {
            assert_eq!(slice_path(name).as_deref(), Some(path));
        }
        for name in ["", "a-b", "/a-b.slice", "a/b.slice", "a--b.slice", ".slice"] {
            assert_eq!(slice_path(name), None, "{name}");
        }
    }
}
