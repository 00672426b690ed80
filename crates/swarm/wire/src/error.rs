//! Decoding errors.

/// Why bytes or a message could not be decoded. No part of the input is used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input is not protobuf, or not the expected message.
    #[error("malformed message: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// Written by another version.
    #[error(
        "format {found} of the {what} is unknown (this version reads up to {known}): use the version of starling that wrote it, or a newer one"
    )]
    Format {
        /// `log entry` or `snapshot`.
        what: &'static str,
        /// The number found.
        found: u32,
        /// The newest format that this version reads.
        known: u32,
    },
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// An unknown enum value.
    #[error("{what} has the unknown value {value}")]
    UnknownEnum {
        /// The kind of value.
        what: &'static str,
        /// The number found.
        value: i32,
    },
    /// A string that cannot be parsed.
    #[error("{text:?} is not {what}")]
    Text {
        /// The kind of value.
        what: &'static str,
        /// The text found.
        text: String,
    },
    /// Out of range.
    #[error("{what} is out of range: {value}")]
    OutOfRange {
        /// The kind of value.
        what: &'static str,
        /// The value found.
        value: u64,
    },
}

/// Unwraps a required field.
pub(crate) fn need<T>(what: &'static str, value: Option<T>) -> Result<T, DecodeError> {
    value.ok_or(DecodeError::Missing(what))
}
