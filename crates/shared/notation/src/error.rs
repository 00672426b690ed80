//! Errors in Go's notation: the error and its causes on one line, separated by colons.

use std::error::Error;

/// Formats an error with its causes. A cause that the text already contains is not repeated.
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Chain(&'static str, Option<Box<Chain>>);

    impl std::fmt::Display for Chain {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str(self.0)
        }
    }

    impl Error for Chain {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(self.1.as_deref()?)
        }
    }

    #[test]
    fn each_cause_appears_once() {
        let wrap = |text, cause| Chain(text, Some(Box::new(cause)));
        let read = wrap(
            "cannot read: the disk is full",
            Chain("the disk is full", None),
        );
        assert_eq!(
            with_causes(&wrap("cannot start", read)),
            "cannot start: cannot read: the disk is full"
        );
    }
}
