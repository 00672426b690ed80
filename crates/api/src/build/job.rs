//! One call of `Control/Solve`. With a front end it is the whole build. Without one the client builds through the bridge, and
//! returns what is to be exported.

use super::board::{PATIENCE, Posted};
use super::client::Client;
use super::control::Door;
use super::feed::Feed;
use super::report::{self, status};
use super::{attributes, bridge, policy};
use api_types::StringMap;
use builder::{CacheSource, CacheTarget, Error, Export, Output, Request, Result, Solved};
use buildkit::Status;
use buildkit::proto::{BridgeSolveRequest, ReturnRequest, SolveRequest};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// What the calls of one build share.
pub(super) struct Job {
    pub(super) asked: SolveRequest,
    pub(super) feed: Feed,
    /// What was built through the bridge.
    pub(super) results: Mutex<Vec<Solved>>,
    pub(super) returned: watch::Sender<Option<ReturnRequest>>,
    /// What the other calls fail with once it is over. Clients show the first error that they get, from whichever call.
    pub(super) ended: watch::Sender<Option<Status>>,
}

/// Ends a job, also when its call is given up.
struct Ending {
    job: Arc<Job>,
    posted: Option<Posted<Arc<Job>>>,
    failure: Option<Status>,
    closed: CancellationToken,
}

impl Drop for Ending {
    fn drop(&mut self) {
        let failure = self
            .failure
            .take()
            .unwrap_or_else(|| Status::cancelled("the build is over"));
        self.job.ended.send_replace(Some(failure));
        self.job.feed.close();
        // A quick build is over before its progress is asked for, or before another one asks for its result.
        let (posted, closed) = (self.posted.take(), self.closed.clone());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = tokio::time::timeout(PATIENCE, closed.cancelled()).await;
                drop(posted);
            });
        }
    }
}

pub(super) async fn solve(door: &Door, asked: SolveRequest) -> Result<StringMap, Status> {
    let job = Arc::new(Job {
        asked,
        feed: Feed::default(),
        results: Mutex::default(),
        returned: watch::Sender::new(None),
        ended: watch::Sender::new(None),
    });
    let posted = door
        .jobs
        .post(&job.asked.reference, job.clone())
        .map_err(status)?;
    let mut ending = Ending {
        job,
        posted: Some(posted),
        failure: None,
        closed: door.closed.clone(),
    };
    let answer = match ending.job.export() {
        Err(error) => Err(status(error)),
        Ok(export) if ending.job.asked.frontend.is_empty() => {
            ending.job.bridged(door, export).await
        }
        Ok(export) => ending.job.whole(door, export).await.map_err(status),
    };
    ending.failure = answer.as_ref().err().cloned();
    drop(ending);
    answer
}

/// Waits until it is there.
pub(super) async fn once<T: Clone>(place: &watch::Sender<Option<T>>) -> T {
    let mut changes = place.subscribe();
    loop {
        if let Some(value) = changes.borrow_and_update().clone() {
            return value;
        }
        // It cannot fail while the sender is borrowed.
        let _ = changes.changed().await;
    }
}

impl Job {
    /// Where the result goes. What cannot be done is refused here, before anything is built.
    fn export(&self) -> Result<Export> {
        let asked = &self.asked;
        bridge::refuse_llb(asked.definition.as_ref())?;
        policy::refuse_rules(asked.source_policy.as_slice())?;
        let outputs = match (
            asked.exporters.as_slice(),
            asked.exporter_deprecated.as_str(),
        ) {
            ([], "") => Vec::new(),
            ([], kind) => vec![Output::parse(kind, &asked.exporter_attrs_deprecated)?],
            (all, _) => all
                .iter()
                .map(|one| Output::parse(&one.kind, &one.attrs))
                .collect::<Result<_>>()?,
        };
        let caches = asked.cache.iter().flat_map(|cache| &cache.exports);
        let caches = caches
            .map(|one| CacheTarget::parse(&one.kind, &one.attrs))
            .collect::<Result<_>>()?;
        let export = Export { outputs, caches };
        export.check()?;
        Ok(export)
    }

    /// What a call of the front end asks for, with the job's caches and entitlements.
    pub(super) async fn request(&self, door: &Door, call: &BridgeSolveRequest) -> Result<Request> {
        bridge::refuse_llb(call.definition.as_ref())?;
        policy::refuse_rules(&call.source_policies)?;
        policy::refuse_verifier(door, &self.asked.source_policy_session).await?;
        // These would stand in for the client's directories.
        for name in ["context", "dockerfile"] {
            bridge::refuse_llb(call.frontend_inputs.get(name))?;
        }
        let input = |name: &str| bridge::input(door, name, call.frontend_inputs.get(name));
        let mut request = attributes::read(&call.frontend, &call.frontend_opt, input)?;
        for entry in self
            .asked
            .cache
            .iter()
            .flat_map(|cache| &cache.imports)
            .chain(&call.cache_imports)
        {
            let source = CacheSource::parse(&entry.kind, &entry.attrs)?;
            if !request.cache_from.contains(&source) {
                request.cache_from.push(source);
            }
        }
        for entitlement in &self.asked.entitlements {
            match entitlement.as_str() {
                "network.host" => request.run.allow_host_network = true,
                "security.insecure" => request.run.allow_insecure = true,
                other => {
                    return Err(Error::unsupported(format!(
                        "--allow {other} is not supported: there are network.host and security.insecure"
                    )));
                }
            }
        }
        Ok(request)
    }

    pub(super) async fn client(&self, door: &Door, attributes: &StringMap) -> Result<Arc<Client>> {
        Client::find(&door.builds, &self.asked.session, attributes)
            .await
            .map(Arc::new)
    }

    async fn whole(&self, door: &Door, export: Export) -> Result<StringMap> {
        let call = BridgeSolveRequest {
            frontend: self.asked.frontend.clone(),
            frontend_opt: self.asked.frontend_attrs.clone(),
            frontend_inputs: self.asked.frontend_inputs.clone(),
            ..BridgeSolveRequest::default()
        };
        let request = self.request(door, &call).await?;
        let client = self.client(door, &call.frontend_opt).await?;
        let (builder, progress) = (&door.builds.builder, self.feed.progress());
        if attributes::is_check(&call.frontend_opt)? {
            let mut checked = client
                .attends(builder.check(request, client.clone(), &progress))
                .await?;
            return checked
                .error
                .take()
                .map_or_else(|| Ok(report::checked(&checked)), Err);
        }
        let solved = client
            .attends(builder.solve(request, client.clone(), &progress))
            .await?;
        self.deliver(door, &solved, &export).await
    }

    async fn bridged(&self, door: &Door, export: Export) -> Result<StringMap, Status> {
        let returned = once(&self.returned).await;
        if let Some(error) = returned.error {
            return Err(error.into());
        }
        let result = returned.result.unwrap_or_default();
        if result.refs.is_some_and(|map| !map.refs.is_empty()) {
            return Err(Status::unimplemented(
                "a result for several platforms is not supported: build each by itself",
            ));
        }
        // Without a result the client has only asked what we can do, or had a Dockerfile checked.
        let Some(reference) = result
            .reference
            .filter(|reference| !reference.id.is_empty())
        else {
            return Ok(StringMap::new());
        };
        let solved = bridge::result(door, &reference.id).map_err(status)?;
        self.deliver(door, &solved, &export).await.map_err(status)
    }

    async fn deliver(&self, door: &Door, solved: &Solved, export: &Export) -> Result<StringMap> {
        let client = self.client(door, &StringMap::new()).await?;
        let exported = door
            .builds
            .export(&door.api, solved, export, &client, &self.feed.progress())
            .await?;
        Ok(report::exported(&exported))
    }
}
