//! Decides which images a protected stack's deploy builds without `--build`: those whose committed sources have changed.
//!
//! The stack's record has a digest of the sources of each image that a deploy has built. An image from anywhere else has
//! none, so a pipeline that builds by itself gets no second build.

use std::collections::BTreeMap;

use api_types::stack_record::{RecordedBuild, StackRecord};
use api_types::user::Caller;
use compose::{Project, Texts, Warning};
use console::session::Session;
use ring::digest::{Context, SHA256};

use super::builds::Builds;
use super::survey::Deployed;
use super::{DeployArgs, Resolve, git};

/// The bytes of a digest that the record keeps.
const DIGEST_BYTES: usize = 12;

/// The sources of one image in the checkout.
enum State {
    Committed(String),
    Uncommitted,
    /// Git does not have them, or has failed.
    Unknown,
}

/// The sources of the services that have a `build` key, by their keys.
pub(super) struct Sources {
    states: BTreeMap<String, State>,
    before: BTreeMap<String, RecordedBuild>,
    /// The IDs of the images to which the services are pinned.
    pins: Texts,
    rejected: Vec<String>,
}

/// The index has a checksum of each tracked file, so no file is read.
fn state(project: &Project, key: &str, depth: usize) -> Option<State> {
    let build = project.services.get(key)?.build.as_ref()?;
    let mut digest = Context::new(&SHA256);
    let sent = serde_json::json!([
        build.dockerfile_inline,
        build.args,
        build.target,
        build.labels,
        build.platforms
    ]);
    digest.update(sent.to_string().as_bytes());
    let mut places = vec![(build.context.clone(), ".".to_owned())];
    if build.dockerfile_inline.is_empty() {
        let whole = notation::path::absolute(&build.context, &build.dockerfile);
        let (directory, name) = whole.rsplit_once('/')?;
        places.push((format!("{directory}/"), name.into()));
    }
    for context in build.additional_contexts.values() {
        match context.strip_prefix("service:") {
            Some(other) => match state(project, other, depth.checked_sub(1)?)? {
                State::Committed(its) => digest.update(its.as_bytes()),
                other => return Some(other),
            },
            None if context.starts_with('/') => places.push((context.clone(), ".".into())),
            None => digest.update(context.as_bytes()),
        }
    }
    for (directory, path) in places {
        let ask = |words: &[&str]| {
            git::output(
                &directory,
                &[&["--literal-pathspecs"], words, &["--", &path]].concat(),
                "",
            )
            .ok()
        };
        let listed = ask(&["ls-files", "-z", "--stage", "-t"]).filter(|it| !it.is_empty())?;
        let has = |text: &[u8], end: u8, start: &[u8]| {
            text.split(|it| *it == end).any(|it| it.starts_with(start))
        };
        // A sparse checkout lacks the files with the tag `S`, and a submodule may not have been fetched.
        if has(&listed, 0, b"S")
            || (has(&listed, 0, b"H 160000") && has(&ask(&["submodule", "status"])?, b'\n', b"-"))
        {
            return None;
        }
        if !ask(&["status", "--porcelain", "--untracked-files=normal"])?.is_empty() {
            return Some(State::Uncommitted);
        }
        digest.update(&listed);
    }
    let digest = digest.finish();
    let bytes = digest.as_ref()[..DIGEST_BYTES].iter();
    Some(State::Committed(
        bytes.map(|it| format!("{it:02x}")).collect(),
    ))
}

impl Sources {
    /// Asks Git about the services with these keys.
    pub(super) fn of(project: &Project, keys: &[String], deployed: &Deployed) -> Sources {
        let pin = |key: &String| {
            let name = compose::stack::full_name(project, key);
            let service = deployed.services.iter().find(|it| it.spec.name == name)?;
            let id = &service.starling.as_ref()?.image_id;
            (!id.is_empty()).then(|| (key.clone(), id.clone()))
        };
        let of = |key| state(project, key, keys.len()).unwrap_or(State::Unknown);
        Sources {
            states: keys.iter().map(|it| (it.clone(), of(it))).collect(),
            before: deployed.record.builds.clone(),
            pins: keys.iter().filter_map(pin).collect(),
            rejected: deployed.record.rejected_builds.clone(),
        }
    }

    /// The keys to build, and why the others of `unbuilt` keep an image whose sources may have changed.
    pub(super) async fn choose(
        &self,
        session: &Session,
        args: &DeployArgs,
        unbuilt: &[Warning],
    ) -> (Vec<String>, Vec<Warning>) {
        let (mut keys, mut kept, mut may_build) = (Vec::new(), Vec::new(), None);
        for (key, state) in &self.states {
            let about = format!("services.{key}.build");
            let why = match (state, self.before.get(key)) {
                (State::Committed(now), Some(before)) if *now == before.sources => {
                    if self.pins.get(key).is_none_or(|it| *it == before.image) {
                        continue;
                    }
                    Some(
                        "the service was rolled back or updated since these sources were built: add --build",
                    )
                }
                (State::Unknown, _) | (_, None) => None,
                _ if args.resolve_image != Resolve::Always => None,
                (State::Uncommitted, _) => Some(
                    "its sources have changes that are not committed: commit them, or add --build",
                ),
                (State::Committed(now), _) if self.rejected.contains(now) => {
                    Some("these sources were rolled back: to release them again, add --build")
                }
                (State::Committed(_), _) => {
                    if may_build.is_none() {
                        may_build = Some(has_right(session).await);
                    }
                    if may_build == Some(true) {
                        keys.push(key.clone());
                        continue;
                    }
                    Some("you may not build: an admin allows that with `user update --build`")
                }
            };
            match why {
                Some(why) => kept.push(Warning {
                    about,
                    message: format!("the old image stays, because {why}"),
                }),
                None => kept.extend(unbuilt.iter().filter(|it| it.about == about).cloned()),
            }
        }
        (keys, kept)
    }

    /// Enters the sources of the images into the deploy's record. Those of `built` are new.
    pub(super) fn record(
        &self,
        project: &Project,
        (built, builds): (&[String], &Builds),
        record: &mut StackRecord,
    ) {
        for (key, state) in &self.states {
            let new = |sources: &str| RecordedBuild {
                sources: sources.into(),
                image: builds
                    .id_of(&project.image_of(key))
                    .unwrap_or_default()
                    .into(),
            };
            let build = match state {
                _ if !built.contains(key) => self.before.get(key).cloned(),
                State::Committed(digest) => Some(new(digest)),
                State::Uncommitted => Some(new("")),
                State::Unknown => None,
            };
            record.builds.extend(build.map(|it| (key.clone(), it)));
        }
        // A colleague's checkout may still have sources that were rolled back some releases ago.
        const KEPT: usize = 32;
        let is_running = |digest: &String| record.builds.values().any(|it| it.sources == *digest);
        let mut rejected = Vec::from_iter(
            self.rejected
                .iter()
                .filter(|it| !it.is_empty() && !is_running(it))
                .cloned(),
        );
        rejected.drain(..rejected.len().saturating_sub(KEPT));
        record.rejected_builds = rejected;
    }
}

/// After an error, the build itself says what is wrong.
async fn has_right(session: &Session) -> bool {
    let caller: client::Result<Caller> = session.client.get("/whoami", &[]).await;
    !caller.is_ok_and(|it| it.spec.role == "deployer" && !it.spec.build)
}
