//! The options of the `json-file` log driver.

use super::{Invalid, invalid};
use crate::Driver;

/// Most files that a container's log may be kept in: opening a log looks at each of them.
pub const MAX_LOG_FILES: u32 = 1000;

/// When a container's log is rotated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogRotation {
    /// Bytes of one file; [`u64::MAX`] never rotates. None leaves it to the engine.
    pub max_size: Option<u64>,
    /// Files, the one that is written included; 1 to [`MAX_LOG_FILES`]. None leaves it to the engine.
    pub max_files: Option<u32>,
}

/// Drivers that Docker has on Linux beside `json-file`. None is built yet.
const OTHER_DRIVERS: [&str; 9] = [
    "awslogs", "fluentd", "gcplogs", "gelf", "journald", "local", "none", "splunk", "syslog",
];

/// Options that Docker takes for `json-file` and that are not built yet: the driver's own, and `max-buffer-size` of all
/// drivers.
const OTHER_OPTIONS: [&str; 6] = [
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "tag",
];

/// Options of Docker's cache for drivers whose logs cannot be read back. With `json-file` they do nothing there, either.
const CACHE_OPTIONS: [&str; 4] = [
    "cache-compress",
    "cache-disabled",
    "cache-max-file",
    "cache-max-size",
];

/// The first thing that is asked for, that Docker has, and that is not built yet: the name of a driver, or `log opt
/// 'tag'`.
pub fn unbuilt_log(driver: &Driver) -> Option<String> {
    if OTHER_DRIVERS.contains(&driver.name.as_str()) {
        return Some(driver.name.clone());
    }
    let is_unbuilt = |(option, value): &(&String, &String)| match option.as_str() {
        // Without compression, and with a container that waits for its log, is how it is done here.
        "compress" => is_true(value) == Some(true),
        "mode" => value.as_str() == "non-blocking",
        option => OTHER_OPTIONS.contains(&option),
    };
    let (option, _) = driver.options.iter().find(is_unbuilt)?;
    Some(format!("log opt '{option}'"))
}

/// Reads the driver's options. Only the driver `json-file` exists.
///
/// # Errors
/// In Docker's words where it has some: another driver, an option that is unknown or not built yet, or a value that is
/// none.
pub fn log_rotation(driver: &Driver) -> Result<LogRotation, Invalid> {
    let name = &driver.name;
    if !matches!(name.as_str(), "" | "json-file") {
        let known = OTHER_DRIVERS.contains(&name.as_str());
        let why = if known { ": it is not built yet" } else { "" };
        return invalid(format!(
            "logger: no log driver named '{name}' is registered{why} (there is json-file)"
        ));
    }
    if let Some(option) = unbuilt_log(driver) {
        return invalid(format!(
            "{option} for json-file log driver is not built yet (there are max-size and max-file)"
        ));
    }
    let mut rotation = LogRotation::default();
    for (option, value) in &driver.options {
        match option.as_str() {
            "max-size" => rotation.max_size = Some(size(value)?),
            "max-file" => rotation.max_files = Some(files(value)?),
            "compress" if is_true(value).is_some() => {}
            "compress" => {
                return invalid(format!(
                    "invalid value {value:?} of log opt 'compress': use true or false"
                ));
            }
            "mode" if matches!(value.as_str(), "" | "blocking") => {}
            "mode" => {
                return invalid(format!("logger: logging mode not supported: {value}"));
            }
            option if CACHE_OPTIONS.contains(&option) => {}
            _ => {
                return invalid(format!(
                    "unknown log opt '{option}' for json-file log driver (there are max-size and max-file)"
                ));
            }
        }
    }
    Ok(rotation)
}

/// A truth value as Go's `strconv.ParseBool` reads it.
fn is_true(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn files(text: &str) -> Result<u32, Invalid> {
    match text.parse() {
        Ok(files @ 1..=MAX_LOG_FILES) => Ok(files),
        _ => invalid(format!(
            "invalid value {text:?} of log opt 'max-file': use a number from 1 to {MAX_LOG_FILES}"
        )),
    }
}

/// A number with a unit of 1024 as Docker's `go-units` reads it: `100`, `10m`, `1.5g`, `20MB`; -1 is no bound.
fn size(text: &str) -> Result<u64, Invalid> {
    if text == "-1" {
        return Ok(u64::MAX);
    }
    match notation::units::parse_bytes(text) {
        Ok(bytes @ 1..) => Ok(bytes.unsigned_abs()),
        _ => invalid(format!(
            "invalid value {text:?} of log opt 'max-size': use a size such as 10m, or -1 for no bound"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(options: &[(&str, &str)]) -> Result<LogRotation, String> {
        let options = options.iter().map(|(k, v)| (k.to_string(), v.to_string()));
        let driver = Driver {
            name: "json-file".into(),
            options: options.collect(),
        };
        log_rotation(&driver).map_err(|invalid| invalid.to_string())
    }

    #[test]
    fn sizes_are_dockers() {
        for (text, bytes) in [
            ("100", 100),
            ("10m", 10 << 20),
            ("20MB", 20 << 20),
            ("1.5g", 3 << 29),
            ("1t", 1 << 40),
            ("3 kib", 3 << 10),
            ("-1", u64::MAX),
        ] {
            let max_size = read(&[("max-size", text)]).unwrap().max_size;
            assert_eq!(max_size, Some(bytes), "{text}");
        }
        for text in [
            "", "ten", "0", "-5m", "5x", "inf", "NaN", "0.5", "1e300", "9e30t",
        ] {
            let said = read(&[("max-size", text)]).unwrap_err();
            assert!(said.contains("'max-size'"), "{text}: {said}");
        }
    }

    #[test]
    fn files_have_bounds() {
        assert_eq!(read(&[]).unwrap(), LogRotation::default());
        assert_eq!(read(&[("max-file", "7")]).unwrap().max_files, Some(7));
        for text in ["0", "-1", "1001", "many", ""] {
            let said = read(&[("max-file", text)]).unwrap_err();
            assert!(said.contains("1 to 1000"), "{text}: {said}");
        }
    }

    #[test]
    fn what_is_not_there_is_named() {
        let said = read(&[("colour", "red")]).unwrap_err();
        assert!(
            said.contains("unknown log opt 'colour' for json-file"),
            "{said}"
        );
        let other = |name: &str| Driver {
            name: name.into(),
            ..Driver::default()
        };
        let said = log_rotation(&other("sislog")).unwrap_err().to_string();
        assert!(said.contains("no log driver named 'sislog'"), "{said}");
        assert!(!said.contains("not built yet"), "{said}");
        let said = log_rotation(&other("syslog")).unwrap_err().to_string();
        assert!(said.contains("not built yet"), "{said}");
    }

    /// All that moby's `daemon/logger` takes for this driver.
    #[test]
    fn no_option_of_docker_is_unknown() {
        for (option, value) in [
            ("labels", "com.example.tier"),
            ("labels-regex", "^com"),
            ("env", "TIER"),
            ("env-regex", "^T"),
            ("tag", "{{.Name}}"),
            ("compress", "true"),
            ("mode", "non-blocking"),
            ("max-buffer-size", "4m"),
        ] {
            let said = read(&[(option, value)]).unwrap_err();
            let named = said.contains(&format!("log opt '{option}'"));
            assert!(named && said.contains("not built yet"), "{said}");
        }
        // What they ask for is how it is.
        for (option, value) in [
            ("compress", "false"),
            ("mode", "blocking"),
            ("cache-disabled", "true"),
            ("cache-max-size", "20m"),
        ] {
            assert_eq!(read(&[(option, value)]), Ok(LogRotation::default()));
        }
        for (option, value) in [("compress", "yes"), ("mode", "fast")] {
            let said = read(&[(option, value)]).unwrap_err();
            assert!(said.contains(value) && !said.contains("unknown"), "{said}");
        }
    }
}
