//! The attributes of BuildKit's Dockerfile frontend. Unknown attributes are ignored, as the protocol requires, because
//! clients add their own.

use crate::options::{self, list, number};
use api_types::StringMap;
use builder::{ContextSource, Error, NamedContext, NoCache, Request, Result, RunOptions, Solved};
use buildkit::names::UPLOAD_URL;

/// `input` finds the result of another build by the name that the client gave it.
pub(crate) fn read(
    frontend: &str,
    attributes: &StringMap,
    input: impl Fn(&str) -> Result<Solved>,
) -> Result<Request> {
    let get = |key: &str| attributes.get(key).map_or("", String::as_str);
    let some = |key: &str| {
        attributes
            .get(key)
            .filter(|value| !value.is_empty())
            .cloned()
    };
    let mut request = Request {
        context: match get("context") {
            "" => ContextSource::Directory(some("contextkey").unwrap_or_else(|| "context".into())),
            address => remote(address),
        },
        filename: get("filename").to_owned(),
        dockerfile_directory: some("dockerfilekey")
            .or_else(|| get("context").is_empty().then(|| "dockerfile".into())),
        target: some("target"),
        platforms: list(get("platform")).map(str::to_owned).collect(),
        no_cache: match attributes.get("no-cache").map(String::as_str) {
            None => NoCache::None,
            Some("") => NoCache::All,
            Some(stages) => NoCache::Stages(list(stages).map(str::to_owned).collect()),
        },
        pull: get("image-resolve-mode") == "pull",
        run: run(get)?,
        ..Request::default()
    };
    for (key, value) in attributes {
        match key.split_once(':').unwrap_or((key, "")) {
            ("build-arg", name) => drop(request.args.insert(name.to_owned(), value.clone())),
            ("label", name) => drop(request.labels.insert(name.to_owned(), value.clone())),
            ("context", name) if !name.is_empty() => {
                request
                    .contexts
                    .insert(name.to_owned(), named(value, &input)?);
            }
            // Pipelines add provenance unasked, so it only causes a warning.
            ("attest", kind) if kind != "provenance" && is_enabled(value) => {
                return Err(Error::unsupported(format!(
                    "attestations are not supported: build without {kind}"
                )));
            }
            ("contextsubdir", _) if !value.is_empty() => {
                return Err(Error::unsupported(
                    "contextsubdir is not supported: name the directory as the context",
                ));
            }
            _ => {}
        }
    }
    match (frontend, some("source")) {
        ("dockerfile.v0", _) => {}
        // The builder knows which frontend images it can substitute for.
        ("gateway.v0", Some(image)) => drop(request.args.insert("BUILDKIT_SYNTAX".into(), image)),
        _ => {
            return Err(Error::unsupported(format!(
                "the frontend {frontend:?} is not supported: use dockerfile.v0"
            )));
        }
    }
    Ok(request)
}

/// Whether the Dockerfile is only to be checked.
pub(crate) fn is_check(attributes: &StringMap) -> Result<bool> {
    match attributes
        .get("requestid")
        .map(|id| id.trim_start_matches("frontend."))
    {
        None => Ok(false),
        Some("lint") => Ok(true),
        Some(other) => Err(Error::unsupported(format!(
            "--call={other} is not supported: use build or check"
        ))),
    }
}

fn run<'a>(get: impl Fn(&str) -> &'a str) -> Result<RunOptions> {
    let ulimit = |text| {
        let (name, soft, hard) = notation::ulimit::parse(text).map_err(Error::invalid)?;
        options::ulimit(name, soft, hard)
    };
    Ok(RunOptions {
        network: match get("force-network-mode") {
            "sandbox" => String::new(),
            mode => mode.to_owned(),
        },
        extra_hosts: list(get("add-hosts"))
            .map(options::host)
            .collect::<Result<_>>()?,
        hostname: get("hostname").to_owned(),
        shm_size: Some(number("shm-size", get("shm-size"))?).filter(|bytes| *bytes > 0),
        ulimits: list(get("ulimit")).map(ulimit).collect::<Result<_>>()?,
        cgroup_parent: get("cgroup-parent").to_owned(),
        keep_failed: get("keep-failed") == "true",
        resources: options::limits(get)?,
        ..RunOptions::default()
    })
}

fn remote(address: &str) -> ContextSource {
    match address.strip_prefix(UPLOAD_URL) {
        Some(name) => ContextSource::Upload(name.to_owned()),
        None => ContextSource::Remote(address.to_owned()),
    }
}

fn named(value: &str, input: impl Fn(&str) -> Result<Solved>) -> Result<NamedContext> {
    Ok(match value.split_once(':') {
        Some(("local", name)) => NamedContext::Files(ContextSource::Directory(name.to_owned())),
        Some(("docker-image", name)) => {
            NamedContext::Image(name.trim_start_matches("//").to_owned())
        }
        Some(("input", name)) => NamedContext::Solved(input(name)?),
        Some(("oci-layout", _)) => {
            return Err(Error::unsupported(
                "a context of type oci-layout is not supported: load the image, and name it by docker-image://",
            ));
        }
        _ => NamedContext::Files(remote(value)),
    })
}

fn is_enabled(attestation: &str) -> bool {
    !list(attestation).any(|part| part == "disabled=true")
}

/// Whether the attributes ask for an attestation of provenance.
pub(crate) fn has_provenance(attributes: &StringMap) -> bool {
    attributes
        .get("attest:provenance")
        .is_some_and(|it| is_enabled(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(frontend: &str, text: &str) -> Result<Request> {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        let attributes = pairs
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        read(frontend, &attributes, |name| Err(Error::not_found(name)))
    }

    #[test]
    fn attributes_are_read() {
        let text = "label:a:b=c no-cache=x,y context:base:1=docker-image://app ulimit=nofile=1:2 add-hosts=a=::1 vcs:source=x";
        let local = request("dockerfile.v0", text).unwrap();
        assert_eq!(local.dockerfile_directory.as_deref(), Some("dockerfile"));
        assert_eq!(local.labels["a:b"], "c");
        assert_eq!(
            local.no_cache,
            NoCache::Stages(vec!["x".into(), "y".into()])
        );
        assert!(matches!(&local.contexts["base:1"], NamedContext::Image(name) if name == "app"));
        assert_eq!(
            (local.run.ulimits[0].soft, local.run.ulimits[0].hard),
            (1, 2)
        );
        assert_eq!(local.run.extra_hosts, [("a".into(), "::1".into())]);
        let tar = request(
            "dockerfile.v0",
            "context=http://buildkit-session/x no-cache=",
        )
        .unwrap();
        assert_eq!(
            (tar.context, tar.dockerfile_directory, tar.no_cache),
            (ContextSource::Upload("x".into()), None, NoCache::All)
        );
    }

    #[test]
    fn unsupported_attributes_are_named() {
        for (frontend, text, words) in [
            ("other.v1", "", "other.v1"),
            ("dockerfile.v0", "attest:sbom=", "sbom"),
            ("dockerfile.v0", "context:a=oci-layout://x", "oci-layout"),
        ] {
            assert!(
                request(frontend, text).is_err_and(|error| error.message.contains(words)),
                "{words}"
            );
        }
    }
}
