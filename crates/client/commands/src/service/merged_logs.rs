//! The logs of several services in one output.

use super::logs::{Log, LogFlags, Target, open};
use api_types::Filters;
use api_types::service::Service;
use client::{BoxedFuture, Client, Download, Error, Result};
use console::session::Session;
use console::while_read;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::Method;
use std::collections::BTreeSet;
use std::future::pending;

/// Finds the services that are created while logs are followed.
pub struct NewServices {
    creations: Download,
    filters: String,
}

impl NewServices {
    /// Watches for services that match `filters`. Call it before listing the present ones, so that none is missed.
    pub async fn watch(client: &Client, filters: &Filters) -> Result<NewServices> {
        let wanted = Filters::new()
            .add("type", "service")
            .add("event", "create")
            .to_json();
        Ok(NewServices {
            creations: client
                .stream(Method::GET, "/events", &[("filters", &wanted)])
                .await?,
            filters: filters.to_json(),
        })
    }
}

/// Waits until any service is created, and returns the filters for the wanted ones. It can be cancelled.
async fn creation(watch: &mut Option<NewServices>) -> Result<String> {
    let Some(watch) = watch else {
        return pending().await;
    };
    match watch.creations.next().await? {
        Some(_) => Ok(watch.filters.clone()),
        None => Err(Error::Transport("the event stream ended".to_owned())),
    }
}

/// Prints the logs of several services in order of time or, if followed, as they arrive. One that
/// cannot be read does not end the others.
pub fn logs_of_all(
    session: &mut Session,
    mut services: Vec<Service>,
    mut watch: Option<NewServices>,
    mut args: LogFlags,
) -> BoxedFuture<'_, ()> {
    Box::pin(async move {
        let read = |name: String, mut log: Log| async move { (log.stream.next().await, name, log) };
        let longest = services.iter().map(|it| it.spec.name.len()).max();
        let target_of = |service: &Service| -> Result<Target> {
            let mut target = Target::of_service(&service.id, service)?;
            target.width += longest.unwrap_or(0).saturating_sub(service.spec.name.len());
            Ok(target)
        };
        let (mut reads, mut opened, mut result) =
            (FuturesUnordered::new(), BTreeSet::new(), Ok(()));
        if !args.follow {
            let mut targets = Vec::new();
            for service in &services {
                // The output of a terminal has no lines, and comes last.
                let target = target_of(service)?;
                if !target.tty && opened.insert(service.id.clone()) {
                    targets.push((service.spec.name.clone(), target));
                }
            }
            if !super::ordered_logs::print(session, targets, &args).await? {
                result = Err(Error::Silent);
            }
        }
        let mut report = |session: &Session, name: &str, err: Error| {
            session.console.line_err(format!("{name}: {err}"));
            result = Err(Error::Silent);
        };
        let reader_gone = session.console.reader_gone();
        tokio::pin!(reader_gone);
        loop {
            for service in services.drain(..).filter(|it| opened.insert(it.id.clone())) {
                let (target, name) = (target_of(&service)?, service.spec.name);
                match open(session, &target, &args).await {
                    Ok(log) => reads.push(read(name, log)),
                    Err(err) => report(session, &name, err),
                }
            }
            let next = tokio::select! {
                biased;
                filters = creation(&mut watch) => {
                    // All lines of a new service are newer than this command.
                    "all".clone_into(&mut args.tail);
                    match async { session.client.get("/services", &[("filters", &filters?)]).await }.await {
                        Ok(all) => services = all,
                        Err(err) => {
                            watch = None;
                            report(session, "new services are no longer followed", err);
                        }
                    }
                    continue;
                }
                next = while_read(&mut reader_gone, async { Ok(reads.next().await) }) => next?,
            };
            let Some((chunk, name, mut log)) = next else {
                return result;
            };
            match log.print(session, chunk, &args).await {
                Ok(true) => reads.push(read(name, log)),
                Ok(false) => {}
                Err(err @ Error::Output(_)) => return Err(err),
                Err(err) => report(session, &name, err),
            }
        }
    })
}
