//! The query of `POST /build`. `rm` and `forcerm` have no effect, because no step leaves a container behind.

use crate::query::Query;
use api_types::StringMap;
use api_types::container::Ulimit;
use build_server::BODY;
use build_server::options::{self, list, number};
use builder::{
    CacheSource, ContextSource, Error, Export, NoCache, Output, Request, Result, RunOptions,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// As `remote`: the context is the body of a second request, whose `buildid` is prefixed with this value and a colon.
pub(super) const SECOND_REQUEST: &str = "upload-request";
/// As `remote`: the session provides the context and the Dockerfile.
const SESSION: &str = "client-session";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Exporter {
    r#type: String,
    attrs: Option<StringMap>,
}

/// Parses the query. The build is sequential if the client requests the classic builder's output.
pub(super) fn read(query: &Query) -> Result<(Request, Export)> {
    refuse_unbuilt(query)?;
    let sequential = match query.get("version") {
        "" | "1" => true,
        "2" => false,
        other => {
            return Err(Error::invalid(format!(
                "invalid version {other:?}: send 1 or 2"
            )));
        }
    };
    let remote = query.get("remote");
    let args: BTreeMap<String, Option<String>> = json(query, "buildargs")?;
    let cache_from: Vec<String> = json(query, "cachefrom")?;
    let request = Request {
        context: match remote {
            "" | SECOND_REQUEST => ContextSource::Upload(BODY.to_owned()),
            SESSION => ContextSource::Directory("context".to_owned()),
            address => ContextSource::Remote(address.to_owned()),
        },
        filename: query.get("dockerfile").to_owned(),
        dockerfile_directory: (remote == SESSION).then(|| "dockerfile".to_owned()),
        target: Some(query.get("target").to_owned()).filter(|name| !name.is_empty()),
        platforms: list(query.get("platform")).map(str::to_owned).collect(),
        args: args
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect(),
        labels: json(query, "labels")?,
        no_cache: if query.flag("nocache") {
            NoCache::All
        } else {
            NoCache::None
        },
        pull: query.flag("pull"),
        cache_from: cache_from.into_iter().map(CacheSource::Image).collect(),
        run: run(query)?,
        sequential,
        ..Request::default()
    };
    let export = Export {
        outputs: outputs(query)?,
        ignored: ignored(query)?,
        ..Export::default()
    };
    export.check()?;
    Ok((request, export))
}

fn refuse_unbuilt(query: &Query) -> Result<()> {
    if !query.get("securityopt").is_empty() {
        return Err(Error::invalid(
            "security options are not supported on linux",
        ));
    }
    if query.flag("squash") {
        return Err(Error::unsupported(
            "--squash is not supported: end the Dockerfile with `FROM scratch` and `COPY --from=STAGE / /`",
        ));
    }
    match query.get("isolation") {
        "" | "default" => Ok(()),
        other => Err(Error::invalid(format!("unsupported isolation: {other:?}"))),
    }
}

fn run(query: &Query) -> Result<RunOptions> {
    let ulimits: Vec<Ulimit> = json(query, "ulimits")?;
    let ulimits = ulimits
        .iter()
        .map(|limit| options::ulimit(&limit.name, limit.soft, limit.hard));
    let hosts = query.all("extrahosts");
    let hosts = hosts.iter().filter(|host| !host.is_empty());
    Ok(RunOptions {
        network: query.get("networkmode").to_owned(),
        allow_host_network: query.get("networkmode") == "host",
        extra_hosts: hosts
            .map(|host| options::host(host))
            .collect::<Result<_>>()?,
        shm_size: Some(number("shmsize", query.get("shmsize"))?).filter(|bytes| *bytes > 0),
        ulimits: ulimits.collect::<Result<_>>()?,
        cgroup_parent: query.get("cgroupparent").to_owned(),
        resources: options::limits(|key| query.get(key))?,
        ..RunOptions::default()
    })
}

fn outputs(query: &Query) -> Result<Vec<Output>> {
    let mut names = query.all("t");
    names.retain(|name| !name.is_empty());
    let exporters: Vec<Exporter> = json(query, "outputs")?;
    if exporters.is_empty() {
        return Ok(vec![Output::Image { names, push: false }]);
    }
    let output = |exporter: Exporter| {
        let mut attributes = exporter.attrs.unwrap_or_default();
        if !names.is_empty() {
            attributes.insert("name".to_owned(), names.join(","));
        }
        Output::parse(&exporter.r#type, &attributes)
    };
    exporters.into_iter().map(output).collect()
}

fn ignored(query: &Query) -> Result<std::collections::BTreeSet<String>> {
    let exporters: Vec<Exporter> = json(query, "outputs")?;
    let attributes = exporters.iter().filter_map(|it| it.attrs.as_ref());
    Ok(attributes.flat_map(Output::ignored).collect())
}

/// Parses a JSON parameter. Go clients send `null` for empty values.
fn json<T: DeserializeOwned + Default>(query: &Query, key: &str) -> Result<T> {
    match query.get(key) {
        "" | "null" => Ok(T::default()),
        text => serde_json::from_str(text)
            .map_err(|error| Error::invalid(format!("error reading {key}: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_read() {
        let text = r#"t=a&t=b:1&buildargs={"A":"1","B":null}&labels=null&nocache=True&pull=False&memory=9&shmsize=0&extrahosts=db:::1"#;
        let (request, export) = read(&Query::parse(text)).unwrap();
        assert!(request.args["A"] == "1" && !request.args.contains_key("B"));
        assert!(request.no_cache == NoCache::All && !request.pull && request.sequential);
        assert_eq!(
            (request.run.resources.memory_bytes, request.run.shm_size),
            (9, None)
        );
        assert_eq!(request.run.extra_hosts, [("db".into(), "::1".into())]);
        assert_eq!(
            export.outputs,
            [Output::Image {
                names: vec!["a".into(), "b:1".into()],
                push: false
            }]
        );
    }

    #[test]
    fn invalid_parameters_are_named() {
        for (text, words) in [
            ("version=3", "invalid version"),
            ("t=UPPER", "invalid tag"),
            ("buildargs=[1]", "buildargs"),
            ("memory=much", "memory"),
            ("shmsize=-1", "shmsize"),
            ("extrahosts=db", "add-host"),
            ("squash=1", "--squash"),
            ("securityopt=x", "security options"),
            ("isolation=hyperv", "isolation"),
            (r#"ulimits=[{"Name":"nope"}]"#, "nope"),
            (r#"outputs=[{"Type":"nope"}]"#, "nope"),
        ] {
            let error = read(&Query::parse(text)).err().expect(text);
            assert!(error.message.contains(words), "{text}: {error}");
        }
    }
}
