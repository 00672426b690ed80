//! Translates registry errors into the messages that Docker's users and tools know.

use registry::{Missing, RegistryError, Wait};

use crate::error::PullError;
use crate::reference::{DEFAULT_DOMAIN, Reference};

/// Maps the error of a request for `reference`. `what` is Docker's name for the object, used on a digest mismatch.
pub(crate) fn explain(
    reference: &Reference,
    what: &'static str,
) -> impl Fn(RegistryError) -> PullError + use<> {
    let reference = reference.clone();
    move |error| {
        let name = reference.familiar_name();
        let denied = || {
            format!(
                "pull access denied for {name}, repository does not exist or may require 'docker login'"
            )
        };
        match error {
            RegistryError::NotFound { what, ref message } => match what {
                Missing::Manifest => PullError::NotFound(format!(
                    "manifest for {} not found: manifest unknown: {message}",
                    reference.familiar()
                )),
                Missing::Name => PullError::NotFound(format!(
                    "repository {name} not found: name unknown: {message}"
                )),
                Missing::Blob => PullError::Registry(error.to_string()),
            },
            RegistryError::Denied { .. } => {
                PullError::Denied(format!("{}: {error}{}", denied(), login(&reference)))
            }
            RegistryError::Unauthorized {
                anonymous: true, ..
            } => PullError::Unauthorized(format!("{}: {error}{}", denied(), login(&reference))),
            RegistryError::Unauthorized { message, .. } => PullError::Unauthorized(format!(
                "unauthorized: the registry {} does not accept these credentials for {name}: {message}{}",
                reference.domain(),
                login(&reference)
            )),
            RegistryError::Verification(digest) => PullError::Verification {
                what,
                digest: digest.to_string(),
            },
            error => PullError::Registry(error.to_string()),
        }
    }
}

/// The advice appended to an authorization error.
pub(crate) fn login(reference: &Reference) -> String {
    match reference.domain() {
        DEFAULT_DOMAIN => "; log in first: starling login".to_owned(),
        domain => format!("; log in first: starling login {domain}"),
    }
}

/// The status shown while waiting for a retry.
pub(super) fn waiting(wait: &Wait) -> String {
    // Round waits of less than a second up to one.
    let seconds = wait.time.as_secs().max(1);
    let unit = if seconds == 1 { "second" } else { "seconds" };
    format!("Retrying in {seconds} {unit}: {}", wait.reason)
}
