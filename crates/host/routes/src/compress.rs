//! Which responses are compressed.

use crate::fields::{begins_with, list};

/// Smaller bodies fit one packet anyway.
pub const MIN_BYTES: u64 = 1024;

/// Whether a value of `Accept-Encoding` admits gzip.
pub fn accepts_gzip(value: &[u8]) -> bool {
    let weight_of = |coding: &str| {
        list(value).find_map(|member| {
            let mut parts = member.split(|it| *it == b';').map(<[u8]>::trim_ascii);
            let is_named = parts.next()?.eq_ignore_ascii_case(coding.as_bytes());
            let is_zero = |parameter: &[u8]| {
                begins_with(parameter, "q=")
                    && parameter[2..].iter().all(|byte| b"0.".contains(byte))
            };
            is_named.then(|| !parts.any(is_zero))
        })
    };
    weight_of("gzip")
        .or_else(|| weight_of("*"))
        .unwrap_or(false)
}

/// Whether a response with this status, `Content-Type` and length gains from compression.
pub fn is_worthwhile(status: u16, content_type: &[u8], length: Option<u64>) -> bool {
    if matches!(status, ..200 | 204..=206 | 304) || length.is_some_and(|it| it < MIN_BYTES) {
        return false;
    }
    let media = content_type
        .split(|it| *it == b';')
        .next()
        .unwrap_or_default();
    let media = media.trim_ascii().to_ascii_lowercase();
    if media == b"text/event-stream" || media.starts_with(b"application/grpc") {
        return false;
    }
    let others = [
        "application/json",
        "application/javascript",
        "application/x-javascript",
        "application/xml",
        "application/wasm",
        "application/yaml",
        "font/ttf",
        "font/otf",
    ];
    media.starts_with(b"text/")
        || media.ends_with(b"+json")
        || media.ends_with(b"+xml")
        || others.iter().any(|it| it.as_bytes() == media)
}
