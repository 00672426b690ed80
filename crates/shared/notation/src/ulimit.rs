//! Process resource limits: `nofile=1024:2048`.

/// The limits that Docker supports, named as in `setrlimit`.
pub const NAMES: &[&str] = &[
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Parses the name, the soft limit and the hard limit. -1 means unlimited.
pub fn parse(text: &str) -> Result<(&str, i64, i64), String> {
    let wrong = || format!("invalid ulimit argument: {text} (write for example nofile=1024:2048)");
    let (name, numbers) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(wrong)?;
    if numbers.matches(':').count() > 1 {
        return Err(format!(
            "too many limit value arguments - {numbers}, can only have up to two, `soft[:hard]`"
        ));
    }
    let (soft, hard) = limits(numbers).ok_or_else(wrong)?;
    check(name, soft, hard)?;
    Ok((name, soft, hard))
}

/// Parses `1024:2048`. A single number sets both limits.
pub fn limits(text: &str) -> Option<(i64, i64)> {
    let (soft, hard) = text.split_once(':').unwrap_or((text, text));
    soft.parse().ok().zip(hard.parse().ok())
}

/// Validates a limit's name and values.
pub fn check(name: &str, soft: i64, hard: i64) -> Result<(), String> {
    if !NAMES.contains(&name) {
        return Err(format!(
            "invalid ulimit type: {name} (must be one of {})",
            NAMES.join(", ")
        ));
    }
    if soft < -1 || hard < -1 {
        return Err(format!(
            "invalid ulimit {name}={soft}:{hard}: use -1 for unlimited"
        ));
    }
    if hard != -1 && (soft > hard || soft == -1) {
        return Err(format!(
            "ulimit soft limit must be less than or equal to hard limit: {soft} > {hard}"
        ));
    }
    Ok(())
}
