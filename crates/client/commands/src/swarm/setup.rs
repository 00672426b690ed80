//! The settings that `swarm create` gives a swarm: those of `address add`, `swarm update` and `backup set`. It only adds
//! settings, so that an old command line cannot undo a later change.

mod earlier;
pub(crate) mod passphrase;
mod restore;

use super::backup::s3::{self, S3Flags};
use super::routing::RoutingFlags;
use super::schedule;
use crate::backup::{DEFAULT_EVERY, set_up};
use crate::volume::backup::target::read_passphrase;
use api_types::backup::{ScheduleStatus, Setup as Backups};
use api_types::routing::{Address, AddressSpec};
use api_types::starling::Change;
use api_types::swarm::{Spec, Swarm};
use api_types::volume_backup::{Overview, Target};
use backup::DestinationClient;
use clap::Args;
use client::{BoxedFuture, Client, Error, Result};
use console::machines::HostFiles;
use console::session::Session;
use console::wait::POLL;
use ipnet::IpNet;
use notation::units::parse_positive_duration;
pub use restore::Restore;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The daemon's minimum, in characters. It is checked here too, because the daemon is asked only after the hosts have changed.
const MIN_PASSPHRASE_CHARS: usize = 16;
/// The wait for a host to take the floating address, which needs a few heartbeats.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(60);

/// The flags of `swarm create` for the swarm's settings.
#[derive(Debug, Clone, Args)]
pub struct SetupFlags {
    /// Floating address, with the prefix length of the hosts' link
    #[arg(long, value_name = "CIDR", value_parser = crate::address::with_prefix)]
    address: Option<IpNet>,
    #[command(flatten)]
    routing: RoutingFlags,
    /// Destination of backups: s3://BUCKET/FOLDER, or an absolute directory that exists on every host
    #[arg(long, value_name = "DESTINATION")]
    backup: Option<String>,
    /// Encrypt the backups with the passphrase in this file, or on STDIN (default on a terminal: generate one)
    #[arg(long, value_name = "FILE|-", requires = "backup")]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Flags,
    /// The longest time between two backups of the swarm's state (default 12h)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, requires = "backup")]
    every: Option<i64>,
    /// Accept a destination that has the backups of another swarm
    #[arg(long, requires = "backup")]
    force: bool,
    /// Restore the swarm whose backups the destination has, after the loss of all its hosts
    #[arg(long, requires = "backup", conflicts_with = "force")]
    pub restore: bool,
}

/// The flags, with the content of their files.
pub struct Setup<'a> {
    flags: &'a SetupFlags,
    /// Its passphrase is empty if no flag has given one, until [`Setup::prepare_backups`].
    target: Option<Target>,
    /// The file of a passphrase that this command has generated, now or earlier.
    generated: Option<PathBuf>,
}

/// The settings that a swarm has.
struct Current {
    swarm: Swarm,
    addresses: Vec<Address>,
    target: Option<Target>,
    status: ScheduleStatus,
}

impl Current {
    async fn read(client: &Client) -> Result<Current> {
        let overview: Overview = client.get("/volume-backups", &[]).await?;
        Ok(Current {
            swarm: client.get("/swarm", &[]).await?,
            addresses: client.get("/addresses", &[]).await?,
            target: overview.target,
            status: client.get("/swarm/backup/schedule", &[]).await?,
        })
    }

    fn missing(&self) -> Vec<String> {
        let ours = self.swarm.spec.starling.clone().unwrap_or_default();
        let has_acme = is_set(&ours.acme_email) || is_set(&ours.acme_directory);
        let has_backups =
            self.status.uses_target && self.target.as_ref().is_some_and(|it| !it.paused);
        let parts = [
            (
                !self.addresses.is_empty(),
                "No floating address, so visitors depend on one host: add --address ADDRESS/PREFIX",
            ),
            (
                has_acme,
                "No certificates that browsers trust: add --acme-email EMAIL",
            ),
            (
                has_backups,
                "No backups: add --backup s3://BUCKET/FOLDER --s3-endpoint URL",
            ),
        ];
        let missing = parts.into_iter().filter(|(exists, _)| !exists);
        missing.map(|(_, text)| text.to_owned()).collect()
    }
}

/// Whether a host could announce the address as its own.
fn can_float(net: IpNet) -> bool {
    let address = net.addr();
    // Subnets of one or two addresses reserve none.
    let has_reserved = net.prefix_len() + 1 < net.max_prefix_len();
    let is_special = match address {
        IpAddr::V4(v4) => {
            v4.is_link_local()
                || matches!(v4.octets()[0], 0 | 240..)
                || (has_reserved && address == net.broadcast())
        }
        IpAddr::V6(v6) => {
            v6.is_unspecified() || v6.is_unicast_link_local() || v6.to_ipv4_mapped().is_some()
        }
    };
    let is_network = net.prefix_len() == 0 || (has_reserved && address == net.network());
    !(is_special || is_network || address.is_loopback() || address.is_multicast())
}

fn is_set(setting: &Change<String>) -> bool {
    setting.value().is_some_and(|text| !text.is_empty())
}

/// The values of the routing flags in a spec, each empty if it is not set.
fn routing(spec: &Spec) -> [(&'static str, String); 6] {
    let ours = spec.starling.clone().unwrap_or_default();
    let text = |setting: &Change<String>| setting.value().cloned().unwrap_or_default();
    let list =
        |setting: &Change<Vec<String>>| setting.value().map(|it| it.join(",")).unwrap_or_default();
    [
        ("--acme-email", text(&ours.acme_email)),
        ("--acme-directory", text(&ours.acme_directory)),
        ("--acme-ca", text(&ours.acme_ca)),
        ("--acme-eab-id", text(&ours.acme_binding_id)),
        ("--trusted-proxy", list(&ours.trusted_proxies)),
        ("--router-constraint", list(&ours.router_constraints)),
    ]
}

/// Where a destination is, in the form in which two are compared.
fn place(target: &Target) -> String {
    let folder = target.destination.trim_end_matches('/');
    match &target.s3 {
        Some(s3) => format!("{folder} at {}", s3.endpoint.trim_end_matches('/')),
        None => folder.to_owned(),
    }
}

impl SetupFlags {
    /// Reads the files, and checks what needs no host.
    pub fn read(&self) -> Result<Setup<'_>> {
        self.routing.check()?;
        if let Some(address) = self.address.filter(|it| !can_float(*it)) {
            return Err(Error::usage(format!(
                "--address {address} cannot float: name a free address of the hosts' link"
            )));
        }
        let target = match (&self.backup, self.s3.read_to_store()?) {
            (Some(destination), s3) => {
                DestinationClient::new(destination, s3.as_ref().map(s3::settings))
                    .map_err(|why| Error::usage(format!("--backup: {why}")))?;
                let given = self.passphrase_file.as_deref().map(read_passphrase);
                let given = given.transpose()?;
                if (given.iter()).any(|it| it.chars().count() < MIN_PASSPHRASE_CHARS) {
                    return Err(Error::usage(format!(
                        "the passphrase protects all secrets of the swarm, so it needs at least {MIN_PASSPHRASE_CHARS} characters: make one with 'openssl rand -base64 24'"
                    )));
                }
                let passphrase = given.unwrap_or_default();
                Some(Target {
                    destination: destination.clone(),
                    s3,
                    passphrase: passphrase.into(),
                    paused: false,
                })
            }
            (None, Some(_)) => {
                return Err(Error::usage(
                    "--s3-endpoint needs --backup s3://BUCKET/FOLDER",
                ));
            }
            _ => None,
        };
        Ok(Setup {
            flags: self,
            target,
            generated: None,
        })
    }
}

impl Setup<'_> {
    /// Fails if the flags do not fit these addresses of the hosts, or would replace a setting of their existing swarm.
    pub fn check<'a>(
        &'a self,
        hosts: &'a [IpAddr],
        manager: Option<&'a Client>,
    ) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            if let Some(address) = self.flags.address.filter(|it| hosts.contains(&it.addr())) {
                return Err(Error::usage(format!(
                    "--address {address} belongs to one of the hosts: name a free address of their link"
                )));
            }
            match manager {
                Some(client) => self.ensure_only_adds(&Current::read(client).await?),
                None => Ok(()),
            }
        })
    }

    /// Looks for an earlier swarm's backups, and settles the passphrase. Returns the swarm of `--restore`. This is the last
    /// check, because it may generate a passphrase. With `accepts_unread`, a destination that cannot be read is left to the hosts.
    pub fn prepare_backups<'a>(
        &'a mut self,
        session: &'a mut Session,
        first_host: &'a dyn HostFiles,
        manager: Option<&'a Client>,
        accepts_unread: bool,
    ) -> BoxedFuture<'a, Option<Restore>> {
        Box::pin(async move {
            let (flags, Some(target)) = (self.flags, &mut self.target) else {
                return Ok(None);
            };
            let current = match manager {
                Some(client) => Some(Current::read(client).await?),
                None => None,
            };
            if !flags.restore && current.as_ref().is_some_and(|it| it.status.uses_target) {
                return Ok(None);
            }
            let states = match earlier::states(target, first_host).await {
                Ok(states) => states,
                Err(_) if accepts_unread && !flags.restore => Vec::new(),
                Err(why) => return Err(earlier::unread(target, &why, flags.restore)),
            };
            let own = current.as_ref().map(|it| it.swarm.id.as_str());
            if !flags.restore && !flags.force {
                earlier::refuse_foreign(target, &states, own)?;
            }
            if target.passphrase.0.is_empty() {
                let must_exist = flags.restore || !states.is_empty();
                let (text, file) = passphrase::obtain(session, &place(target), must_exist).await?;
                (target.passphrase, self.generated) = (text.into(), file);
            }
            if !flags.restore {
                return Ok(None);
            }
            let restore = Restore::open(session, target, &states, first_host).await?;
            if let Some((client, own)) = manager.zip(own) {
                restore.ensure_continues(client, own).await?;
            }
            Ok(Some(restore))
        })
    }

    /// Runs the doctor's checks, and fails with their cures. Returns whether they have found nothing.
    pub fn verify<'a>(&'a self, session: &'a mut Session) -> BoxedFuture<'a, bool> {
        Box::pin(super::doctor::check_new(session))
    }

    fn ensure_only_adds(&self, current: &Current) -> Result<()> {
        let refuse = |has: &str, flag: &str, command: &str| {
            Err(Error::Failed(format!(
                "the swarm has {has} already: leave out {flag}, or change that with 'starling {command}'"
            )))
        };
        if let (Some(wanted), Some(other)) = (self.flags.address, current.addresses.first())
            && !current
                .addresses
                .iter()
                .any(|it| it.spec.address == wanted.to_string())
        {
            let has = format!("the floating address {}", other.spec.address);
            return refuse(&has, "--address", "address");
        }
        let mut wanted = current.swarm.spec.clone();
        self.flags.routing.apply(&mut wanted);
        for ((flag, old), (_, new)) in routing(&current.swarm.spec)
            .into_iter()
            .zip(routing(&wanted))
        {
            if !old.is_empty() && old != new {
                return refuse(&format!("another {flag}"), flag, "swarm update");
            }
        }
        let Some(wanted) = &self.target else {
            return Ok(());
        };
        if let Some(old) = &current.target
            && (old.paused || !current.status.uses_target || place(old) != place(wanted))
        {
            return refuse(
                &format!("backups in {}", place(old)),
                "--backup",
                "backup set",
            );
        }
        if let Some(schedule) = &current.status.schedule
            && (!current.status.uses_target
                || self.flags.every.is_some_and(|it| it != schedule.every))
        {
            return refuse("another schedule of backups", "--backup", "backup set");
        }
        Ok(())
    }

    /// Gives the session's swarm the settings that it lacks. Returns a line for each part that is still missing then.
    pub fn apply<'a>(&'a self, session: &'a mut Session) -> BoxedFuture<'a, Vec<String>> {
        Box::pin(async move {
            let current = Current::read(&session.client).await?;
            // Minutes have passed since the check.
            self.ensure_only_adds(&current)?;
            let mut swarm = current.swarm.clone();
            self.flags.routing.apply(&mut swarm.spec);
            if routing(&swarm.spec) != routing(&current.swarm.spec) {
                super::write(session, &swarm, None).await?;
                session
                    .console
                    .line("The settings for certificates and routers are saved.")?;
            }
            if let Some(address) = self.flags.address {
                add_address(session, address, &current).await?;
            }
            if let Some(target) = &self.target {
                self.back_up(session, target, &current.status).await?;
            }
            Ok(Current::read(&session.client).await?.missing())
        })
    }

    async fn back_up(
        &self,
        session: &mut Session,
        target: &Target,
        status: &ScheduleStatus,
    ) -> Result<()> {
        if !status.uses_target {
            let default = || parse_positive_duration(DEFAULT_EVERY).map_err(Error::usage);
            let backups = Backups {
                target: target.clone(),
                every: self.flags.every.map_or_else(default, Ok)?,
            };
            let query = self.flags.force.then_some(("force", "1"));
            set_up(session, &backups, query.as_slice()).await?;
            return (self.generated.iter()).try_for_each(|file| passphrase::remind(session, file));
        }
        session.console.line(format!(
            "Backups go to {} already, and keep their earlier passphrase and keys.",
            target.destination
        ))?;
        match &status.last_run {
            Some(run) if run.error.is_empty() => Ok(()),
            _ => schedule::run_now(session).await,
        }
    }
}

/// Adds the address unless the swarm has it, and waits until a host holds it.
async fn add_address(session: &mut Session, address: IpNet, current: &Current) -> Result<()> {
    let spec = AddressSpec {
        address: address.to_string(),
        ..AddressSpec::default()
    };
    if current.addresses.is_empty() {
        session
            .client
            .post("/addresses/create", &[], Some(&spec))
            .await?;
    }
    let begun = Instant::now();
    loop {
        let all: Vec<Address> = session.client.get("/addresses", &[]).await?;
        let found = all.into_iter().find(|it| it.spec.address == spec.address);
        let found = found.unwrap_or_default();
        if !found.node_id.is_empty() {
            return session.console.line(format!(
                "The floating address {address} is on {}.",
                found.hostname
            ));
        }
        if begun.elapsed() >= HOLDER_TIMEOUT {
            return Err(Error::Failed(format!(
                "no host has taken the floating address {address} ({}): see 'starling address ls'",
                found.reason
            )));
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;
    use serde_json::{Value, from_value, json};

    const PASSPHRASE: &str = "sixteen characters";

    /// Checks the flags against a swarm with these settings. `FILE` stands for a file with the passphrase.
    fn check(line: &str, passphrase: &str, has: &Value) -> Result<()> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), passphrase).unwrap();
        let line = line.replace("FILE", file.path().to_str().unwrap());
        let command = SetupFlags::augment_args(clap::Command::new("create").no_binary_name(true));
        let flags = SetupFlags::from_arg_matches(&command.get_matches_from(line.split(' ')));
        let current = Current {
            swarm: from_value(json!({"Spec": {"Starling": has["settings"]}})).unwrap(),
            addresses: from_value(has["addresses"].clone()).unwrap_or_default(),
            target: from_value(has["target"].clone()).unwrap(),
            status: from_value(has["status"].clone()).unwrap_or_default(),
        };
        flags.unwrap().read()?.ensure_only_adds(&current)
    }

    #[test]
    fn bad_flags_are_refused_without_a_host() {
        for (line, why) in [
            ("--address 127.0.0.9/8", "cannot float"),
            ("--address 192.0.2.0/24", "cannot float"),
            ("--address 192.0.2.255/24", "cannot float"),
            ("--acme-email admin", "one address"),
            ("--acme-email a@b,c@d", "one address"),
            ("--acme-directory http://a", "https://"),
            ("--backup here --passphrase-file FILE", "absolute directory"),
            ("--backup s3://a/b --passphrase-file FILE", "--s3-endpoint"),
            ("--backup /a --passphrase-file FILE", "16 characters"),
        ] {
            let text = check(line, "short", &json!({})).unwrap_err().to_string();
            assert!(text.contains(why), "{line}: {text}");
        }
    }

    #[test]
    fn a_setting_is_added_or_repeated_but_never_replaced() {
        let all = "--address 192.0.2.10/24 --acme-email a@b --backup /a/ --passphrase-file FILE --every 1s";
        let same = json!({
            "addresses": [{"Spec": {"Address": "2001:db8::1/64"}}, {"Spec": {"Address": "192.0.2.10/24"}}],
            "settings": {"ACMEEmail": "a@b", "ACMEDirectory": "https://acme"},
            "target": {"Destination": "/a"},
            "status": {"Schedule": {"Every": 1_000_000_000}, "UsesTarget": true},
        });
        check(all, PASSPHRASE, &json!({})).unwrap();
        check(all, PASSPHRASE, &same).unwrap();
        for (has, flag) in [
            (
                json!({"addresses": [{"Spec": {"Address": "192.0.2.10/25"}}]}),
                "--address",
            ),
            (json!({"settings": {"ACMEEmail": "c@d"}}), "--acme-email"),
            (json!({"target": {"Destination": "/b"}}), "--backup"),
            (
                json!({"target": {"Destination": "/a", "Paused": true}}),
                "--backup",
            ),
            (
                json!({"status": {"Schedule": {"Every": 1_000_000_000}}}),
                "--backup",
            ),
            (
                json!({"status": {"Schedule": {"Every": 2}, "UsesTarget": true}}),
                "--backup",
            ),
        ] {
            let text = check(all, PASSPHRASE, &has).unwrap_err().to_string();
            assert!(text.contains(&format!("leave out {flag}")), "{has}: {text}");
            check("--trusted-proxy 10.0.0.0/8", PASSPHRASE, &has).unwrap();
        }
    }
}
