//! `provider`: the APIs of hosting providers.

use api_types::provider::{Provider, ProviderCall, ProviderSpec};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, object};
use notation::units::parse_duration;
use std::io::{self, Read};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The bytes that are read of a file: more than the daemon accepts, even in UTF-16.
const MAX_INPUT_BYTES: u64 = 256 << 10;
/// How long a command waits for the outcome of its calls, and how often it asks.
const CONFIRM_LIMIT: Duration = Duration::from_secs(45);
const POLL: Duration = Duration::from_millis(250);

/// The text after the help of `provider`.
pub const HELP: &str = "\
The leader calls a provider's API to move floating addresses, to point names at a node that serves, and to get
certificates by DNS-01.

Examples:
  starling provider set cloud --template hetzner --token-file token.txt
  starling address add 203.0.113.7/32 --provider cloud
  starling provider ls";

const SET_HELP: &str = "\
The token is stored like a secret, and is never shown again. An existing provider keeps the settings that you omit.
--zone and --record replace their lists, and an empty value clears one. A record that exists is overwritten.

Examples:
  starling provider set dns --template cloudflare --token-file token.txt \\
    --zone example.com
  starling provider set dns --record shop.example.com";

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "NAME"),
        ("Name", "NAME"),
        ("Template", "TEMPLATE"),
        ("Zones", "ZONES"),
        ("Records", "RECORDS"),
        ("Status", "STATUS"),
    ],
    table: r"{{.Name}}\t{{.Template}}\t{{.Zones}}\t{{.Status}}",
};

/// The subcommands for providers.
#[derive(Debug, Clone, Subcommand)]
pub enum ProviderCommand {
    /// Add a provider, or change its settings
    #[command(after_help = SET_HELP)]
    Set(SetArgs),
    /// List providers, with the state of their calls
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Remove one or more providers, and leave their records as they are
    #[command(visible_alias = "remove")]
    Rm {
        /// The names of the providers
        #[arg(required = true, value_name = "PROVIDER")]
        names: Vec<String>,
    },
}

/// Flags of `provider set`.
#[derive(Debug, Clone, Args)]
pub struct SetArgs {
    /// A name of your choice
    #[arg(value_name = "PROVIDER")]
    name: String,
    /// Its template: hetzner, digitalocean, cloudflare, powerdns, or a file such as own.json
    #[arg(long, value_name = "TEMPLATE")]
    template: Option<String>,
    /// Read the API's token from a file, or from standard input with -
    #[arg(long, value_name = "FILE")]
    token_file: Option<String>,
    /// Base URL of the API (default: that of the template)
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// A DNS zone at the provider, whose names get their certificates by DNS-01
    #[arg(long, value_name = "ZONE")]
    zone: Option<Vec<String>>,
    /// A name in those zones to keep pointed at a node that serves
    #[arg(long, value_name = "NAME")]
    record: Option<Vec<String>>,
    /// How long a record takes to reach all name servers (default: as the template says)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    dns_wait: Option<i64>,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a ProviderCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        // This also keeps a token from a daemon that would not treat it as a secret.
        let all = list(session).await?;
        match command {
            ProviderCommand::Set(args) => set(session, args).await,
            ProviderCommand::Ls(format) => format.write(
                session,
                &LAYOUT,
                all.into_iter().map(provider_row).collect(),
            ),
            ProviderCommand::Rm { names } => {
                let remove = async |session: &mut Session, name: &str| {
                    session
                        .client
                        .delete(&object("/providers", name, "")?, &[])
                        .await?;
                    Ok(name.to_owned())
                };
                session.each(names, remove).await
            }
        }
    })
}

pub(crate) async fn list(session: &Session) -> Result<Vec<Provider>> {
    match session.client.get("/providers", &[]).await {
        Err(Error::Api { status: 404, .. }) => Err(Error::Failed(
            "this daemon knows no providers: they need Starling 0.5.0 or later".into(),
        )),
        all => all,
    }
}

async fn set(session: &mut Session, args: &SetArgs) -> Result<()> {
    let names = |given: &Option<Vec<String>>| {
        given
            .as_ref()
            .map(|all| Vec::from_iter(all.iter().filter(|it| !it.is_empty()).cloned()))
    };
    let token = args
        .token_file
        .as_deref()
        .map(|it| read(it, "--token-file"))
        .transpose()?;
    let spec = ProviderSpec {
        template: match args.template.as_deref().unwrap_or_default() {
            file if file.contains(['.', '/']) => read(file, "--template")?,
            name => name.into(),
        },
        url: args.url.clone().unwrap_or_default(),
        token: token.unwrap_or_default().as_str().into(),
        zones: names(&args.zone),
        records: names(&args.record),
        dns_wait: args.dns_wait,
    };
    session
        .client
        .post(&object("/providers", &args.name, "")?, &[], Some(&spec))
        .await?;
    confirm(session, &args.name, None).await?;
    session.console.line(&args.name)
}

/// The error leaves out the path, in case it is the token itself.
fn read(path: &str, flag: &str) -> Result<String> {
    let text = || {
        let input: Box<dyn Read> = match path {
            "-" => Box::new(io::stdin()),
            _ => Box::new(std::fs::File::open(path)?),
        };
        let mut bytes = Vec::new();
        input.take(MAX_INPUT_BYTES).read_to_end(&mut bytes)?;
        match notation::text::decode(&bytes)
            .map_err(io::Error::other)?
            .trim()
        {
            "" => Err(io::Error::other("it is empty")),
            text => Ok(text.to_owned()),
        }
    };
    text().map_err(|source| Error::File {
        what: format!("cannot read the file of {flag}"),
        source,
    })
}

/// Waits until the provider shows the result of the call about `address`, or else of all its calls.
pub(crate) async fn confirm(session: &Session, name: &str, address: Option<String>) -> Result<()> {
    let until = Instant::now() + CONFIRM_LIMIT;
    while let Some(mut provider) = list(session).await?.into_iter().find(|it| it.name == name) {
        if let Some(address) = &address {
            provider.calls.retain(|it| it.subject == *address);
            provider.records = vec![address.clone()];
        }
        let Some(open) = unfinished(&provider) else {
            break;
        };
        if provider.calls.iter().any(|it| !it.error.is_empty()) || Instant::now() >= until {
            return Err(Error::Failed(format!(
                "provider {name} {open}\nThe change is saved, and the leader keeps trying: see 'starling provider ls'."
            )));
        }
        sleep(POLL).await;
    }
    Ok(())
}

fn unfinished(provider: &Provider) -> Option<String> {
    let find = |wanted: &dyn Fn(&ProviderCall) -> bool| provider.calls.iter().find(|it| wanted(it));
    let failed =
        find(&|it| !it.error.is_empty()).map(|it| format!("cannot {}: {}", it.goal, it.error));
    let open = find(&|it| it.confirmed_at.is_none()).map(|it| format!("has yet to {}", it.goal));
    let idle = provider
        .records
        .iter()
        .find(|name| find(&|it| it.subject == **name).is_none());
    failed
        .or(open)
        .or(idle.map(|name| format!("has no node for {name}")))
}

fn provider_row(it: Provider) -> Row {
    let status = unfinished(&it).unwrap_or_else(|| {
        if it.calls.is_empty() {
            "nothing to do"
        } else {
            "ok"
        }
        .into()
    });
    row([
        ("ID", it.name.clone().into()),
        ("Name", it.name.into()),
        ("Template", it.template.into()),
        ("Zones", it.zones.join(",").into()),
        ("Records", it.records.join(",").into()),
        ("Status", status.into()),
    ])
}
