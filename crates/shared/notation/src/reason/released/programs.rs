//! The texts of other programs and libraries that give no value for what they say.

/// Why `ssh` has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SshFailure {
    /// It got no connection.
    Unreachable,
    /// The host's key is not the known one.
    KeyChanged,
    /// The host's key is unknown.
    KeyUnknown,
    /// The host has refused the login.
    Denied,
}

/// The failure in the standard error of `ssh`.
pub fn ssh_failure(stderr: &str) -> Option<SshFailure> {
    let texts = [
        ("connect to host", SshFailure::Unreachable),
        ("HOST IDENTIFICATION HAS CHANGED", SshFailure::KeyChanged),
        ("Host key verification failed", SshFailure::KeyUnknown),
        ("Permission denied", SshFailure::Denied),
    ];
    let found = texts.into_iter().find(|(text, _)| stderr.contains(text));
    found.map(|(_, failure)| failure)
}

/// Whether `git` has failed for lack of a login over HTTP.
pub fn git_lacks_token(stderr: &str) -> bool {
    stderr.contains("could not read Username")
}

/// Whether `git` has failed for lack of a key for SSH.
pub fn git_lacks_key(stderr: &str) -> bool {
    stderr.contains("Permission denied (")
}

/// Whether a message, of any program, has the C library's text for a full disk.
pub fn is_full_disk(message: &str) -> bool {
    message.contains("No space left on device")
}

/// Whether the causes of an error of rustls say that the peer does not speak TLS.
pub fn peer_lacks_tls(causes: &str) -> bool {
    causes.contains("InvalidContentType")
}

/// Whether the causes of an error of the certificate verifier say that the host has no CA certificates.
pub fn host_lacks_authorities(causes: &str) -> bool {
    causes.contains("No CA certificates were loaded")
}

/// Whether a credential helper has no credentials, which is not an error.
pub fn helper_lacks_credentials(output: &str) -> bool {
    output.starts_with("credentials not found")
}

/// Whether the error of a build's step says, in BuildKit's words, that it was canceled.
pub fn step_was_canceled(error: &str) -> bool {
    error.ends_with("context canceled")
}

/// Whether a gRPC server for Go, as in Docker, lacks the service that was called.
pub fn go_lacks_service(message: &str) -> bool {
    message.contains("unknown service")
}
