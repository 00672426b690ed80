//! An error on one line, with its causes.

/// Formats an error with each cause once. Some errors already include their cause in their own text.
pub(crate) fn with_causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use std::{error, fmt, io};

    #[derive(Debug)]
    struct Twice(io::Error);

    impl fmt::Display for Twice {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "cannot read it: {}", self.0)
        }
    }

    impl error::Error for Twice {
        fn source(&self) -> Option<&(dyn error::Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn a_cause_is_printed_once() {
        let error = Err::<(), _>(Twice(io::Error::other("the disk is full")));
        let error = error.context("cannot start").unwrap_err();
        assert_eq!(
            with_causes(&error),
            "cannot start: cannot read it: the disk is full"
        );
    }
}
