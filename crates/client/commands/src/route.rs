//! `route`: the routes of services, their certificates and their access log.

use api_types::routing::{AccessLog, Route, RouteCa};
use clap::Subcommand;
use client::{BoxedFuture, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, object};

/// The text after the help of `route`.
pub const HELP: &str = "\
A route sends the HTTP requests for a host name and path to a service. Every node serves it on ports 80 and 443.

Examples:
  starling service create --route https://shop.example.com,port=8000 shop:1
  starling swarm update --acme-email admin@example.com
  starling route ls";

const LOGS_HELP: &str = "\
Only routes with the option 'log' are recorded. Each line begins with the node that served the request.

Example:
  starling route logs --tail 20 shop.example.com";

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "ROUTE"),
        ("Route", "ROUTE"),
        ("Service", "SERVICE"),
        ("Stack", "STACK"),
        ("Ready", "READY"),
        ("Certificate", "CERTIFICATE"),
        ("Expires", "EXPIRES"),
        ("Error", "ERROR"),
        ("Retry", "RETRY"),
    ],
    table: r"{{.Route}}\t{{.Service}}\t{{.Ready}}\t{{.Certificate}}\t{{.Expires}}\t{{.Error}}",
};

/// The subcommands for routes.
#[derive(Debug, Clone, Subcommand)]
pub enum RouteCommand {
    /// List routes, with their ready tasks and their certificates
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Print the certificate of the CA that signs for names without a public certificate
    #[command(
        after_help = "Example:\n  starling route ca > ca.pem\n  curl --cacert ca.pem https://shop.internal"
    )]
    Ca,
    /// Request a new certificate for a host name now
    #[command(after_help = "Example:\n  starling route renew shop.example.com")]
    Renew {
        /// The host name of an https route
        #[arg(value_name = "HOST", value_parser = host_name)]
        host: String,
    },
    /// Show the last requests in the access logs of all nodes
    #[command(after_help = LOGS_HELP)]
    Logs {
        /// Show only the routes with this host name
        #[arg(value_name = "HOST", value_parser = host_name)]
        host: Option<String>,
        /// Number of lines to show, at most 1000 (default 100)
        #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=api_types::routing::MAX_LOG_LINES))]
        tail: Option<u64>,
    },
    /// Open a clone of a swarm: restart its tasks with a way out, and serve its ports, routes and floating addresses
    #[command(
        after_help = "The services then act with the original's secrets, and the clone orders certificates.\nRun this only when the original swarm is gone, or the clone has other secrets, names and addresses."
    )]
    Resume,
}

/// Parses a host name. It also accepts a URL, which is how `route ls` shows a route.
fn host_name(text: &str) -> std::result::Result<String, String> {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    match rest.split('/').next().unwrap_or_default() {
        "" => Err("write a host name, such as shop.example.com".to_owned()),
        host => Ok(host.to_owned()),
    }
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a RouteCommand) -> BoxedFuture<'a, ()> {
    Box::pin(execute(session, command))
}

async fn execute(session: &mut Session, command: &RouteCommand) -> Result<()> {
    match command {
        RouteCommand::Ls(format) => {
            let routes: Vec<Route> = session.client.get("/routes", &[]).await?;
            format.write(session, &LAYOUT, routes.iter().map(route_row).collect())
        }
        RouteCommand::Ca => {
            let ca: RouteCa = session.client.get("/routes/ca", &[]).await?;
            session.console.line(ca.certificate.trim_end())
        }
        RouteCommand::Renew { host } => {
            let path = object("/routes", host, "/renew")?;
            session.client.post(&path, &[], None::<&()>).await?;
            session.console.line(host)
        }
        RouteCommand::Logs { host, tail } => {
            let tail = tail.map(|it| it.to_string());
            let query = [("host", host.as_deref()), ("tail", tail.as_deref())];
            let query = Vec::from_iter(query.into_iter().filter_map(|(key, it)| Some((key, it?))));
            let log: AccessLog = session.client.get("/routes/logs", &query).await?;
            for entry in log.lines {
                let line = format!("{} {}", entry.hostname, entry.line);
                session.console.line(notation::text::printable(&line))?;
            }
            for node in log.unanswered {
                session.console.line_err(format!(
                    "WARNING: the requests of {} are missing: {}",
                    node.hostname, node.reason
                ));
            }
            Ok(())
        }
        RouteCommand::Resume => {
            let resumed = session.client.post("/routes/resume", &[], None::<&()>);
            resumed.await?;
            let text = "This swarm orders certificates and announces its floating addresses.";
            session.console.line(text)
        }
    }
}

fn route_row(route: &Route) -> Row {
    let time = |at: Option<api_types::Timestamp>| {
        at.map(|at| notation::time::format(at.unix_seconds(), 0))
            .unwrap_or_default()
    };
    let certificate = route.certificate.clone().unwrap_or_default();
    let ready = match route.options.redirect.is_empty() {
        true => route.ready.to_string(),
        false => "redirect".to_owned(),
    };
    let errors = [route.error.as_str(), &certificate.problem];
    let error = Vec::from_iter(errors.into_iter().filter(|it| !it.is_empty())).join("; ");
    row([
        ("ID", route.url.clone().into()),
        ("Route", route.url.clone().into()),
        ("Service", route.service_name.clone().into()),
        ("Stack", route.stack.clone().into()),
        ("Ready", ready.into()),
        ("Certificate", certificate.source.into()),
        ("Expires", time(certificate.expires_at).into()),
        ("Error", error.into()),
        ("Retry", time(certificate.retry_at).into()),
    ])
}

#[cfg(test)]
mod tests {
    use super::host_name;

    #[test]
    fn a_url_stands_for_its_host() {
        for text in ["a.test", "https://a.test", "http://a.test/b", "a.test/"] {
            assert_eq!(host_name(text).unwrap(), "a.test");
        }
        assert!(host_name("https://").is_err());
    }
}
