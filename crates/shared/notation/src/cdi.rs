//! Names of the Container Device Interface (CDI): `vendor/class=name`, where `vendor/class` is the device's kind.

/// The name that stands for every device of a kind.
pub const ALL: &str = "all";
/// The driver of a request whose IDs are CDI names.
pub const DRIVER: &str = "cdi";
/// The kind of NVIDIA's GPUs.
pub const NVIDIA: &str = "nvidia.com/gpu";

/// Whether `text` is a kind, such as `nvidia.com/gpu`.
pub fn is_kind(text: &str) -> bool {
    let is_part = |part: &str| part.starts_with(char::is_alphabetic) && is_word(part, "_-.");
    text.split_once('/')
        .is_some_and(|(vendor, class)| is_part(vendor) && is_part(class))
}

/// Whether `text` is the name of a device within its kind, such as `0` or `1:0`.
pub fn is_name(text: &str) -> bool {
    is_word(text, "_-.:")
}

fn is_word(text: &str, inner: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || inner.contains(c))
}

/// Splits `vendor/class=name` into its kind and name.
pub fn split(text: &str) -> Option<(&str, &str)> {
    text.split_once('=')
        .filter(|(kind, name)| is_kind(kind) && is_name(name))
}

/// The kind that a GPU request with this driver means: `nvidia`, `amd`, or a vendor such as `intel.com`. Absent if the
/// driver names no vendor.
pub fn gpu_kind(driver: &str) -> Option<String> {
    match driver {
        "" | DRIVER => None,
        vendor if vendor.contains('.') => Some(format!("{vendor}/gpu")),
        vendor => Some(format!("{vendor}.com/gpu")),
    }
}

/// Whether a request without a driver means GPUs, by its alternative lists of capabilities.
pub fn means_gpus(lists: &[Vec<String>]) -> bool {
    let of_gpus = "gpu nvidia amd compute compat32 graphics utility video display";
    let is_known = |capability: &String| of_gpus.split(' ').any(|known| known == capability);
    lists.is_empty() || lists.iter().any(|list| list.iter().all(is_known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_told_from_paths() {
        assert_eq!(split("nvidia.com/gpu=1:0"), Some((NVIDIA, "1:0")));
        assert_eq!(split("a/b=GPU-1f"), Some(("a/b", "GPU-1f")));
        for text in [
            "/dev/a=b", "a/b", "a/b=", "a=b", "a/b/c=d", "1a/b=c", "a/b=c:/d", "ä/b=c",
        ] {
            assert_eq!(split(text), None, "{text}");
        }
    }

    #[test]
    fn a_driver_is_a_vendor() {
        assert_eq!(gpu_kind("nvidia").as_deref(), Some(NVIDIA));
        assert_eq!(gpu_kind("acme.test").as_deref(), Some("acme.test/gpu"));
        assert_eq!((gpu_kind(""), gpu_kind("cdi")), (None, None));
    }
}
