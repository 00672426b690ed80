//! Parses and displays image references.

use notation::reference::{DEFAULT_TAG, Malformed, Parts, familiar_name, split_domain};

/// The parts of an image's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// The repository, without the default registry and `library/`.
    pub name: String,
    /// The tag.
    pub tag: Option<String>,
    /// The digest, including its algorithm.
    pub digest: Option<String>,
}

impl Reference {
    /// Parses `[registry/]name[:tag][@algorithm:hex]`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parts = Parts::parse(text).map_err(|malformed| match malformed {
            Malformed::Format => {
                format!("{malformed}: {text:?} is not [REGISTRY/]NAME[:TAG][@sha256:DIGEST]")
            }
            _ => malformed.to_string(),
        })?;
        Ok(Reference {
            name: familiar_name(&parts.domain, &parts.path),
            tag: parts.tag,
            digest: parts.digest,
        })
    }

    /// The registry, unless it is the default one.
    pub fn domain(&self) -> Option<&str> {
        let (first, _) = self.name.split_once('/')?;
        (split_domain(&self.name).0 == first).then_some(first)
    }

    /// Adds the tag `latest` if the reference has neither tag nor digest.
    pub fn with_default_tag(mut self) -> Self {
        if self.tag.is_none() && self.digest.is_none() {
            self.tag = Some(DEFAULT_TAG.to_owned());
        }
        self
    }
}

impl std::fmt::Display for Reference {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str(&self.name)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = &self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

/// Formats a service's image for tables, omitting the digest if it has a tag.
pub fn display(image: &str) -> String {
    match Reference::parse(image) {
        Ok(reference) if reference.tag.is_some() => Reference {
            digest: None,
            ..reference
        }
        .to_string(),
        _ => image.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts() {
        let check = |text: &str, printed: &str| {
            assert_eq!(
                Reference::parse(text)
                    .unwrap()
                    .with_default_tag()
                    .to_string(),
                printed,
                "{text}"
            )
        };
        check("nginx", "nginx:latest");
        check("docker.io/library/nginx:1", "nginx:1");
        check("localhost:5000/a/b", "localhost:5000/a/b:latest");
        check(
            "localhost:5000/a/b:1@sha256:aa",
            "localhost:5000/a/b:1@sha256:aa",
        );
        check("a@sha256:aa", "a@sha256:aa");
    }

    #[test]
    fn bad_names() {
        for text in [
            "", "Nginx", "a b", "a:", "a:b c", "a@aa", "-a", "a/", "a//b",
        ] {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn for_tables() {
        assert_eq!(display("docker.io/library/nginx:1@sha256:aa"), "nginx:1");
        assert_eq!(display("nginx@sha256:aa"), "nginx@sha256:aa");
        assert_eq!(display("?"), "?");
    }
}
