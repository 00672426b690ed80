//! One `Control/Solve` call. With a frontend, the call runs the whole build. Without one, the client builds through the
//! bridge and returns the result to export.

use crate::client::Client;
use crate::control::Connection;
use crate::feed::Feed;
use crate::rendezvous::{RENDEZVOUS_TIMEOUT, Registration};
use crate::report::{self, status};
use crate::{attributes, bridge, policy};
use api_types::StringMap;
use builder::{CacheSource, CacheTarget, Error, Export, Output, Request, Result, Solved};
use buildkit::proto::{BridgeSolveRequest, ReturnRequest, SolveRequest};
use buildkit::{Status, names};
use std::sync::{Arc, Mutex};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_util::sync::CancellationToken;

/// The state shared by the calls of one build.
pub(crate) struct Job {
    pub(crate) solve_request: SolveRequest,
    pub(crate) feed: Feed,
    /// The results built through the bridge.
    pub(crate) results: Mutex<Vec<Solved>>,
    pub(crate) returned: watch::Sender<Option<ReturnRequest>>,
    /// The error for other calls after the job has ended. Clients show the first error that any call returns.
    pub(crate) ended: watch::Sender<Option<Status>>,
    /// A job outlasts its call, and counts against a deployer's limit for as long.
    _counted: Option<OwnedSemaphorePermit>,
}

/// A guard that ends a job, even if its call is cancelled.
struct JobGuard {
    job: Arc<Job>,
    registration: Option<Registration<Arc<Job>>>,
    failure: Option<Status>,
    closed: CancellationToken,
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        let failure = self
            .failure
            .take()
            .unwrap_or_else(|| Status::cancelled("the build has ended"));
        self.job.ended.send_replace(Some(failure));
        self.job.feed.close();
        // A fast build may finish before the client requests its progress, or another build requests its result.
        let (registration, closed) = (self.registration.take(), self.closed.clone());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(isolation::plain::boxed(async move {
                let _ = tokio::time::timeout(RENDEZVOUS_TIMEOUT, closed.cancelled()).await;
                drop(registration);
            }));
        }
    }
}

pub(crate) async fn solve(
    connection: &Connection,
    solve_request: SolveRequest,
    counted: Option<OwnedSemaphorePermit>,
) -> Result<StringMap, Status> {
    let job = Arc::new(Job {
        solve_request,
        feed: Feed::default(),
        results: Mutex::default(),
        returned: watch::Sender::new(None),
        ended: watch::Sender::new(None),
        _counted: counted,
    });
    let registration = connection
        .jobs
        .register(&job.solve_request.reference, job.clone())
        .map_err(status)?;
    let mut guard = JobGuard {
        job,
        registration: Some(registration),
        failure: None,
        closed: connection.closed.clone(),
    };
    let answer = match guard.job.export() {
        Err(error) => Err(status(error)),
        Ok(export)
            if guard.job.solve_request.frontend.is_empty()
                && connection.server.deployer.is_none() =>
        {
            guard.job.bridged(connection, export).await
        }
        Ok(export) => guard.job.whole(connection, export).await.map_err(status),
    };
    guard.failure = answer.as_ref().err().cloned();
    drop(guard);
    answer
}

/// Waits until the channel holds a value.
pub(crate) async fn once<T: Clone>(slot: &watch::Sender<Option<T>>) -> T {
    let mut changes = slot.subscribe();
    loop {
        if let Some(value) = changes.borrow_and_update().clone() {
            return value;
        }
        // It cannot fail while the sender is borrowed.
        let _ = changes.changed().await;
    }
}

impl Job {
    /// Parses the export targets. Unsupported ones are rejected here, before anything is built.
    fn export(&self) -> Result<Export> {
        let solve_request = &self.solve_request;
        bridge::refuse_llb(solve_request.definition.as_ref())?;
        policy::refuse_rules(solve_request.source_policy.as_slice())?;
        let outputs = match (
            solve_request.exporters.as_slice(),
            solve_request.exporter_deprecated.as_str(),
        ) {
            ([], "") => Vec::new(),
            ([], kind) => vec![Output::parse(
                kind,
                &solve_request.exporter_attrs_deprecated,
            )?],
            (all, _) => all
                .iter()
                .map(|one| Output::parse(&one.kind, &one.attrs))
                .collect::<Result<_>>()?,
        };
        let caches = solve_request.cache.iter().flat_map(|cache| &cache.exports);
        let caches = caches
            .map(|one| CacheTarget::parse(&one.kind, &one.attrs))
            .collect::<Result<_>>()?;
        let stack = solve_request.frontend_attrs.get(names::STACK).cloned();
        let exporters = solve_request.exporters.iter().map(|one| &one.attrs);
        let exporters = exporters.chain([&solve_request.exporter_attrs_deprecated]);
        let has_provenance = attributes::has_provenance(&solve_request.frontend_attrs);
        let provenance = has_provenance.then(|| "provenance".to_owned());
        let export = Export {
            outputs,
            caches,
            stack,
            ignored: exporters
                .flat_map(Output::ignored)
                .chain(provenance)
                .collect(),
        };
        export.check()?;
        Ok(export)
    }

    /// Converts a frontend call into a build request, with the job's caches and entitlements.
    pub(crate) async fn request(
        &self,
        connection: &Connection,
        call: &BridgeSolveRequest,
    ) -> Result<Request> {
        bridge::refuse_llb(call.definition.as_ref())?;
        policy::refuse_rules(&call.source_policies)?;
        policy::refuse_verifier(connection, &self.solve_request.source_policy_session).await?;
        // These inputs would replace the client's directories.
        for name in ["context", "dockerfile"] {
            bridge::refuse_llb(call.frontend_inputs.get(name))?;
        }
        let input = |name: &str| bridge::input(connection, name, call.frontend_inputs.get(name));
        let mut request = attributes::read(&call.frontend, &call.frontend_opt, input)?;
        for entry in self
            .solve_request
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
        for entitlement in &self.solve_request.entitlements {
            match entitlement.as_str() {
                "network.host" => request.run.allow_host_network = true,
                "security.insecure" => request.run.allow_insecure = true,
                // The right alone changes nothing, and `RUN --device` is refused.
                other if other.split('=').next() == Some("device") => {}
                other => {
                    return Err(Error::unsupported(format!(
                        "--allow {other} is not supported: use network.host or security.insecure"
                    )));
                }
            }
        }
        Ok(request)
    }

    pub(crate) async fn client(
        &self,
        connection: &Connection,
        attributes: &StringMap,
    ) -> Result<Arc<Client>> {
        Client::find(&connection.server, &self.solve_request.session, attributes)
            .await
            .map(Arc::new)
    }

    async fn whole(&self, connection: &Connection, export: Export) -> Result<StringMap> {
        let call = BridgeSolveRequest {
            frontend: self.solve_request.frontend.clone(),
            frontend_opt: self.solve_request.frontend_attrs.clone(),
            frontend_inputs: self.solve_request.frontend_inputs.clone(),
            ..BridgeSolveRequest::default()
        };
        let (deployer_stack, _turn) = match &connection.server.deployer {
            Some(deployer) => {
                let stack = export.stack.as_deref();
                let checked = deployer.check_stack(stack);
                let host = &connection.host;
                host.record_build(stack.unwrap_or_default(), checked.is_err())
                    .await;
                checked?;
                (export.stack.clone(), Some(deployer.turn().await))
            }
            None => (None, None),
        };
        let request = Request {
            deployer_stack,
            ..self.request(connection, &call).await?
        };
        let client = self.client(connection, &call.frontend_opt).await?;
        let (builder, progress) = (&connection.server.builder, self.feed.progress());
        if attributes::is_check(&call.frontend_opt)? {
            let mut checked = client
                .while_connected(builder.check(request, client.clone(), &progress))
                .await?;
            return checked
                .error
                .take()
                .map_or_else(|| Ok(report::checked(&checked)), Err);
        }
        let solved = client
            .while_connected(builder.solve(request, client.clone(), &progress))
            .await?;
        self.deliver(connection, &solved, &export).await
    }

    async fn bridged(&self, connection: &Connection, export: Export) -> Result<StringMap, Status> {
        let returned = once(&self.returned).await;
        if let Some(error) = returned.error {
            return Err(error.into());
        }
        let result = returned.result.unwrap_or_default();
        if result.refs.is_some_and(|map| !map.refs.is_empty()) {
            return Err(Status::unimplemented(
                "a result for several platforms is not supported: build each platform separately",
            ));
        }
        // Without a result, the client only queried the capabilities or checked a Dockerfile.
        let Some(reference) = result
            .reference
            .filter(|reference| !reference.id.is_empty())
        else {
            return Ok(StringMap::new());
        };
        let solved = bridge::result(connection, &reference.id).map_err(status)?;
        self.deliver(connection, &solved, &export)
            .await
            .map_err(status)
    }

    async fn deliver(
        &self,
        connection: &Connection,
        solved: &Solved,
        export: &Export,
    ) -> Result<StringMap> {
        let client = self.client(connection, &StringMap::new()).await?;
        let exported = connection
            .server
            .export(
                &*connection.host,
                solved,
                export,
                &client,
                &self.feed.progress(),
            )
            .await?;
        Ok(report::exported(&exported))
    }
}
