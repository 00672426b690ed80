//! `provider`: the APIs of hosting providers.

use api_types::provider::{Provider, ProviderCall, ProviderFinding, ProviderSpec};
use api_types::routing::Address;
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
/// How long the calls about an address may fail before its command does. The leader makes three attempts in that time.
const ERROR_LIMIT: Duration = Duration::from_secs(5);

/// The text after the help of `provider`.
pub const HELP: &str = "\
The leader calls a provider's API to move floating addresses, to point names at a node that serves, and to get
certificates by DNS-01.

Examples:
  starling provider set cloud --template hetzner --token-file ~/.keys/token.txt
  starling address add 203.0.113.7/32 --provider cloud
  starling provider test cloud";

const TEST_HELP: &str = "\
Looks up each node that may hold an address, tries the token's right to move it, and says where it would fail over to.
In each zone, it writes and removes the TXT record _starling-test. No address moves. The exit code is 1 if a test fails.

Example:
  starling provider test cloud";

const TEST_LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "TEST"),
        ("Subject", "TEST"),
        ("Result", "RESULT"),
        ("Text", "DETAILS"),
    ],
    table: r"{{.Subject}}\t{{.Result}}\t{{.Text}}",
};

const SET_HELP: &str = "\
The token is stored like a secret, and is never shown again. An existing provider keeps the settings that you omit.
--zone and --record replace their lists, and an empty value clears one. A record that exists is overwritten.

Examples:
  starling provider set dns --template cloudflare --zone example.com \\
    --token-file ~/.keys/token.txt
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
    /// Try the calls that failovers and renewals need
    #[command(after_help = TEST_HELP)]
    Test {
        /// The name of the provider
        #[arg(value_name = "PROVIDER")]
        name: String,
        /// The form of the results.
        #[command(flatten)]
        format: Format,
    },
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
        // Another daemon would not treat a token as a secret.
        session.client.require_starling("'provider'").await?;
        match command {
            ProviderCommand::Set(args) => set(session, args).await,
            ProviderCommand::Ls(format) => {
                let rows = list(session).await?.into_iter().map(provider_row);
                format.write(session, &LAYOUT, rows.collect())
            }
            ProviderCommand::Test { name, format } => test(session, name, format).await,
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
    session.client.get("/providers", &[]).await
}

async fn set(session: &mut Session, args: &SetArgs) -> Result<()> {
    let names = |given: &Option<Vec<String>>| {
        given
            .as_ref()
            .map(|all| Vec::from_iter(all.iter().filter(|it| !it.is_empty()).cloned()))
    };
    if let Some(file) = &args.token_file {
        crate::key_files::ensure_outside("--token-file", file.as_ref())?;
    }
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
    confirm(session, &args.name).await?;
    if args.record.is_some() {
        crate::provider_records::warn_of_other_family(session, &args.name).await?;
    }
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

async fn test(session: &mut Session, name: &str, format: &Format) -> Result<()> {
    let path = object("/providers", name, "/test")?;
    let all: Vec<ProviderFinding> = session.client.post_json(&path, &[], None::<&()>).await?;
    let (failed, count) = (all.iter().filter(|it| it.failed).count(), all.len());
    let rows = all.into_iter().map(|it| {
        row([
            ("ID", it.subject.clone().into()),
            ("Subject", it.subject.into()),
            ("Result", if it.failed { "failed" } else { "ok" }.into()),
            ("Text", it.text.into()),
        ])
    });
    format.write(session, &TEST_LAYOUT, rows.collect())?;
    match (failed, count) {
        (_, 0) => Err(Error::Failed(format!(
            "provider {name} has nothing to test: give it a --zone"
        ))),
        (0, _) => Ok(()),
        _ => Err(Error::Failed(format!(
            "{failed} of {count} tests of provider {name} have failed"
        ))),
    }
}

async fn find(session: &Session, name: &str) -> Result<Option<Provider>> {
    Ok(list(session).await?.into_iter().find(|it| it.name == name))
}

fn not_done(name: &str, open: &str) -> Error {
    Error::Failed(format!(
        "provider {name} {open}\nThe change is saved, and the leader keeps trying: see 'starling provider ls'."
    ))
}

/// Waits until the provider shows the results of all its calls.
async fn confirm(session: &Session, name: &str) -> Result<()> {
    let until = Instant::now() + CONFIRM_LIMIT;
    while let Some(provider) = find(session, name).await?
        && let Some(open) = unfinished(&provider)
    {
        if provider.calls.iter().any(|it| !it.error.is_empty()) || Instant::now() >= until {
            return Err(not_done(name, &open));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Waits until the address's provider, if it has one, shows it at its holder. That may change unless it `must_stay`.
pub(crate) async fn confirm_address(
    session: &Session,
    address: &str,
    must_stay: bool,
) -> Result<()> {
    let (until, mut first, mut failing_since) = (Instant::now() + CONFIRM_LIMIT, None, None);
    loop {
        let all: Vec<Address> = session.client.get("/addresses", &[]).await?;
        let is_it = |it: &Address| it.spec.address.split('/').next() == Some(address);
        let Some(held) = all
            .into_iter()
            .find(is_it)
            .filter(|it| !it.spec.provider.is_empty())
        else {
            return Ok(());
        };
        if must_stay && *first.get_or_insert_with(|| held.node_id.clone()) != held.node_id {
            let reason = held.reason;
            return Err(Error::Failed(format!(
                "{address} has moved again, because {reason}: see 'starling address ls'"
            )));
        }
        let mut provider = find(session, &held.spec.provider)
            .await?
            .unwrap_or_default();
        provider.calls.retain(|it| it.subject == address);
        provider.records = vec![address.into()];
        let moving = held.pending.then(|| format!("has yet to move {address}"));
        let Some(open) = unfinished(&provider).or(moving) else {
            return Ok(());
        };
        let (now, fails) = (
            Instant::now(),
            provider.calls.iter().any(|it| !it.error.is_empty()),
        );
        failing_since = fails.then(|| failing_since.unwrap_or(now));
        if now >= until || failing_since.is_some_and(|since| now >= since + ERROR_LIMIT) {
            return Err(not_done(&held.spec.provider, &open));
        }
        sleep(POLL).await;
    }
}

fn unfinished(provider: &Provider) -> Option<String> {
    let call = |wanted: &dyn Fn(&ProviderCall) -> bool| provider.calls.iter().find(|it| wanted(it));
    let failed =
        call(&|it| !it.error.is_empty()).map(|it| format!("cannot {}: {}", it.goal, it.error));
    let open = call(&|it| it.confirmed_at.is_none()).map(|it| format!("has yet to {}", it.goal));
    let idle = provider
        .records
        .iter()
        .find(|name| call(&|it| it.subject == **name).is_none());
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
