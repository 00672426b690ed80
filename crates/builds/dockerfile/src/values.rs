//! Parses simple values of flags and instructions.

/// Linux's highest signal.
const MAX_SIGNAL: u8 = 64;
const SIGNALS: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT STOP SYS TERM \
    TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ RTMIN RTMAX";

/// Parses a boolean as Go does.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

pub(crate) fn is_signal(text: &str) -> bool {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    match name.strip_prefix("RTMIN+").or(name.strip_prefix("RTMAX-")) {
        Some(offset) => matches!(offset.parse::<u8>(), Ok(1..=15)),
        None => {
            matches!(text.parse(), Ok(1..=MAX_SIGNAL))
                || SIGNALS.split(' ').any(|known| known == name)
        }
    }
}

/// The keys of `ExposedPorts` for `80`, `80/udp` or `8000-8002/tcp` (both ends included).
pub(crate) fn exposed_ports(text: &str) -> Result<Vec<String>, String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    if !matches!(protocol.as_str(), "tcp" | "udp" | "sctp") {
        return Err(format!(
            "invalid protocol {protocol:?}: use tcp, udp or sctp"
        ));
    }
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    match (port(first), port(last)) {
        (Some(first), Some(last)) if first <= last => Ok((first..=last)
            .map(|port| format!("{port}/{protocol}"))
            .collect()),
        _ => Err(format!("invalid containerPort: {ports}")),
    }
}
