//! `/commit`: creates an image from a container.

use super::images::publish_image_event;
use crate::ApiError;
use crate::body::{Body, json_with, read_json_if_any};
use crate::container::in_effect;
use crate::router::Call;
use api_types::container::{Config, StrSlice};
use api_types::files::CommitResponse;
use dockerfile::apply_changes;
use http::{Response, StatusCode};
use images::{Commit, ImageConfig, StringSet};

pub(crate) async fn commit(call: Call) -> Result<Response<Body>, ApiError> {
    let (engine, query) = (call.engine()?, &call.query);
    let view = engine.inspect(query.get("container"))?;
    // Docker's client sends `null`.
    let asked: Option<Option<Config>> = read_json_if_any(&call.headers, call.body).await?;
    let own = in_effect(&engine, &view).config.unwrap_or_default();
    let reference = match (query.get("repo"), query.get("tag")) {
        ("", _) => None,
        (repository, "") => Some(repository.to_owned()),
        (repository, tag) => Some(format!("{repository}:{tag}")),
    };
    let config = merge(asked.flatten().unwrap_or_default(), own);
    let commit = Commit {
        config: apply_changes(config, &query.all("changes")).map_err(ApiError::bad_request)?,
        author: query.get("author").into(),
        comment: query.get("comment").into(),
        reference: reference.clone(),
        ..Commit::default()
    };
    let pause = query.get("pause").is_empty() || query.flag("pause");
    let id = engine
        .commit(&view.record.id, commit, pause)
        .await?
        .to_string();
    publish_image_event(&call.api, "create", &id, &id);
    if let Some(name) = reference {
        publish_image_event(&call.api, "tag", &id, &name);
    }
    Ok(json_with(StatusCode::CREATED, &CommitResponse { id }))
}

/// Merges the requested configuration over the container's own.
fn merge(asked: Config, own: Config) -> ImageConfig {
    let text = |asked: String, own| if asked.is_empty() { own } else { asked };
    let words =
        |words: Option<StrSlice>| words.map(|words| words.0).filter(|words| !words.is_empty());
    let (mut env, more) = (own.env.unwrap_or_default(), asked.env.unwrap_or_default());
    env.retain(|old| {
        !more
            .iter()
            .any(|new| new.split('=').next() == old.split('=').next())
    });
    env.extend(more);
    // The container's command is not meant for another entrypoint.
    let own_command = words(own.cmd).filter(|_| words(asked.entrypoint.clone()).is_none());
    let volumes = own.volumes.into_iter().chain(asked.volumes).flatten();
    ImageConfig {
        user: text(asked.user, own.user),
        exposed_ports: StringSet(
            own.exposed_ports
                .into_keys()
                .chain(asked.exposed_ports.into_keys())
                .collect(),
        ),
        env,
        entrypoint: words(asked.entrypoint.or(own.entrypoint)),
        cmd: words(asked.cmd).or(own_command),
        volumes: StringSet(volumes.map(|(path, _)| path).collect()),
        working_dir: text(asked.working_dir, own.working_dir),
        labels: own.labels.into_iter().chain(asked.labels).collect(),
        stop_signal: Some(text(asked.stop_signal, own.stop_signal)).filter(|name| !name.is_empty()),
        stop_timeout: asked.stop_timeout.or(own.stop_timeout),
        healthcheck: asked
            .healthcheck
            .or(own.healthcheck)
            .map(|check| serde_json::json!(check)),
        on_build: asked.on_build.unwrap_or_default(),
        shell: words(asked.shell).or(words(own.shell)),
        ..ImageConfig::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_request_wins_over_the_container() {
        let config = |value| api_types::from_value::<Config>(value).unwrap();
        let own = json!({"Hostname": "h", "User": "u", "Env": ["A=1", "B=1"], "Cmd": ["sh"], "Labels": {"a": "1", "b": "1"}});
        let asked = json!({"Env": ["A=2"], "Entrypoint": "serve", "Labels": {"a": "2"}});
        assert_eq!(
            json!(merge(config(asked), config(own))),
            json!({"User": "u", "Env": ["B=1", "A=2"], "Entrypoint": ["serve"], "WorkingDir": "", "Labels": {"a": "2", "b": "1"}})
        );
    }
}
