//! What a deployer's build may ask for. It gets no more than the tasks of its stack could.
//!
//! Requests are destructured without `..`, so a new option does not compile until it has a rule here. The stack is part of
//! each key of the cache, contexts are not kept, and the image gets no name. `solve::bases` decides which images it reads.

mod limits;

pub use limits::DeployerLimits;
pub(crate) use limits::Limiter;

use dockerfile::{Input, Mount, Network, Op, Source};

use crate::{
    CacheDestination, CacheSource, ContextSource, Error, Export, NamedContext, Output, Request,
    Result, RunOptions,
};

/// The local network of their steps. On the default bridge, they would reach the admins' containers.
pub const NETWORK: &str = "starling-builds";
/// An admin shares an image with deployers' builds by tagging it below this name, which no registry can have.
pub const SHARED: &str = "shared.invalid";
const OWN_CACHE: &str = "a deployer's build uses only the cache of its stack";

fn only_if(is_allowed: bool, what: &str, remedy: &str) -> Result<()> {
    match is_allowed {
        true => Ok(()),
        false => Err(Error::invalid(format!(
            "a deployer's build cannot use {what}: {remedy}"
        ))),
    }
}

/// Refuses what only admins may ask for, and leaves out imported caches.
pub(crate) fn confine(request: &mut Request) -> Result<()> {
    let Request {
        context,
        contexts,
        cache_from,
        run,
        sequential,
        deployer_stack: _,
        filename: _,
        dockerfile_directory: _,
        target: _,
        platforms: _,
        args: _,
        labels: _,
        no_cache: _,
        pull: _,
    } = request;
    let RunOptions {
        network,
        ulimits,
        cgroup_parent,
        allow_host_network,
        allow_insecure,
        keep_failed,
        // The limiter replaces these.
        resources: _,
        oom_score_adj: _,
        extra_hosts: _,
        hostname: _,
        shm_size: _,
    } = run;
    // The daemon would fetch these itself, in the host's network and with its settings for git.
    let is_sent = |source: &ContextSource| !matches!(source, ContextSource::Remote(_));
    let are_sent = contexts.values().all(|named| match named {
        NamedContext::Files(source) => is_sent(source),
        NamedContext::Image(_) => true,
        NamedContext::Solved(_) => false,
    });
    only_if(
        is_sent(context) && are_sent,
        "a remote context",
        "download it first",
    )?;
    let has_priority = ulimits
        .iter()
        .any(|it| matches!(it.name.as_str(), "nice" | "rtprio"));
    for (is_allowed, what) in [
        (
            matches!(network.as_str(), "" | "default" | "none"),
            "a network of the host",
        ),
        (
            !*allow_host_network && !*allow_insecure,
            "entitlements or privileges",
        ),
        (!has_priority, "the ulimits nice and rtprio"),
        (cgroup_parent.is_empty(), "a parent cgroup"),
        (!*keep_failed, "--keep-failed"),
    ] {
        only_if(is_allowed, what, "remove that, or ask an admin to build")?;
    }
    if network != "none" {
        *network = NETWORK.into();
    }
    cache_from.fill(CacheSource::Skipped(OWN_CACHE.into()));
    // The limits of a step are then those of the build.
    *sequential = true;
    Ok(())
}

/// Checks an instruction before anything is fetched or run.
pub(crate) fn check(op: &Op) -> Result<()> {
    match op {
        Op::Run(run) => {
            // The daemon would fill it, and cannot be stopped at a limit.
            let is_filled = |mount: &Mount| matches!(mount, Mount::Cache { from, .. } if *from != Input::Scratch);
            only_if(
                !run.mounts.iter().any(is_filled),
                "a cache mount with from=",
                "copy the files in the command",
            )?;
            only_if(
                !matches!(run.network, Network::Host) && !run.insecure,
                "RUN --network=host or --security=insecure",
                "remove that, or ask an admin to build",
            )
        }
        Op::Copy(copy) => only_if(
            copy.sources
                .iter()
                .all(|it| matches!(it, Source::Path { .. } | Source::Text { .. })),
            "ADD with a URL",
            "download it in a RUN instruction",
        ),
        Op::Image(_) | Op::Mkdir(_) => Ok(()),
    }
}

/// The outputs without their names and caches.
pub(crate) fn outputs(export: &Export) -> Result<Export> {
    let mut export = export.clone();
    let is_image = matches!(export.outputs[..], [Output::Image { push: false, .. }]);
    only_if(is_image, "this output", "run 'stack deploy --build'")?;
    export.outputs.fill(Output::Image {
        names: Vec::new(),
        push: false,
    });
    for cache in &mut export.caches {
        cache.destination = CacheDestination::Skipped(OWN_CACHE.into());
    }
    Ok(export)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_lead_to_the_host_are_refused_to_deployers() {
        fn remote() -> ContextSource {
            ContextSource::Remote("http://localhost/".into())
        }
        let edits: [fn(&mut Request); 10] = [
            |it| it.context = remote(),
            |it| it.contexts = [("more".into(), NamedContext::Files(remote()))].into(),
            |it| it.run.network = "host".into(),
            |it| it.run.network = "bridge".into(),
            |it| it.run.network = "container:db".into(),
            |it| it.run.allow_host_network = true,
            |it| it.run.allow_insecure = true,
            |it| it.run.keep_failed = true,
            |it| it.run.cgroup_parent = "/".into(),
            |it| {
                it.run.ulimits.push(engine::UlimitConfig {
                    name: "rtprio".into(),
                    soft: 1,
                    hard: 1,
                })
            },
        ];
        for (number, edit) in edits.into_iter().enumerate() {
            let mut request = Request::default();
            confine(&mut request.clone()).unwrap();
            edit(&mut request);
            assert!(confine(&mut request).is_err(), "{number}");
        }
    }

    #[test]
    fn deployers_neither_import_caches_nor_name_or_push_images() {
        let mut request = Request {
            cache_from: vec![CacheSource::Image("bank".into())],
            ..Request::default()
        };
        confine(&mut request).unwrap();
        assert!(matches!(request.cache_from[..], [CacheSource::Skipped(_)]));
        let image = |names, push| Export {
            outputs: vec![Output::Image { names, push }],
            ..Export::default()
        };
        assert_eq!(
            outputs(&image(vec!["bank".into()], false)).unwrap(),
            image(Vec::new(), false)
        );
        assert!(outputs(&image(vec!["bank".into()], true)).is_err());
    }
}
