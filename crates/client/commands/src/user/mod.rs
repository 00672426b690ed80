//! `user`: the users that managers serve over TLS.

mod credentials;
pub mod stacks;

use api_types::user::{User, UserCreateRequest, UserSpec};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::inspect::{InspectFormat, inspect};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::{Session, object};
use credentials::{CertificateFlags, Pending};

const ROLES: [&str; 4] = ["monitor", "viewer", "deployer", "admin"];

const CREATE_HELP: &str = "\
Roles:
  monitor    Lists what Traefik and Prometheus need, without variables
  viewer     Also inspects objects and reads logs
  deployer   Manages the stacks named with --stack
  admin      May do everything, which equals root on all hosts

Example:
  starling swarm update --api-port 2376
  starling user create ci --role deployer --stack shop --output ~/.keys/ci.tar
  docker context import prod ci.tar";

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "NAME"),
        ("Name", "NAME"),
        ("Role", "ROLE"),
        ("Stacks", "STACKS"),
        ("Ports", "PORTS"),
        ("Hosts", "HOSTS"),
        ("Build", "BUILD"),
        ("Disposable", "DISPOSABLE"),
        ("Expires", "EXPIRES"),
    ],
    table: r"{{.Name}}\t{{.Role}}\t{{.Stacks}}\t{{.Ports}}\t{{.Expires}}",
};

/// The subcommands for users.
#[derive(Debug, Clone, Subcommand)]
pub enum UserCommand {
    /// Create a user, and write the context that it connects with
    #[command(after_help = CREATE_HELP)]
    Create(CreateArgs),
    /// List users
    #[command(visible_alias = "list")]
    Ls(Format),
    /// Display detailed information on one or more users
    Inspect {
        /// Names of the users
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// The output format
        #[command(flatten)]
        format: InspectFormat,
    },
    /// Change the rights of a user; if it loses any, its open connections are closed
    Update(UpdateArgs),
    /// Write a context with a new key and certificate; the old ones stop working
    Renew {
        /// Name of the user
        #[arg(value_name = "NAME")]
        name: String,
        /// The new certificate
        #[command(flatten)]
        certificate: CertificateFlags,
    },
    /// Remove one or more users, and close their open connections
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the users
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Flags of `user create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// Name of the user
    #[arg(value_name = "NAME")]
    name: String,
    /// Role of the user
    #[arg(long, value_name = "ROLE", value_parser = ROLES)]
    role: String,
    /// A stack that the deployer manages, or a pattern such as 'pr-*'
    #[arg(long, value_name = "STACK", value_delimiter = ',')]
    stack: Vec<String>,
    /// A port or range (FIRST-LAST) that the deployer may publish
    #[arg(long, value_name = "PORTS", value_delimiter = ',')]
    port: Vec<String>,
    /// A host name that the deployer may route; *.example.com covers every name below it
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    host: Vec<String>,
    /// Let the deployer use 'stack deploy --build'
    #[arg(long)]
    build: bool,
    /// Make its stacks disposable: no backups or standbys, and 'stack rm' deletes their new volumes
    #[arg(long)]
    disposable: bool,
    /// Agree that this existing stack becomes disposable, instead of being asked
    #[arg(long, value_name = "STACK", value_delimiter = ',')]
    confirm_stack: Vec<String>,
    #[command(flatten)]
    certificate: CertificateFlags,
}

/// Flags of `user update`.
#[derive(Debug, Clone, Args)]
pub struct UpdateArgs {
    /// Name of the user
    #[arg(value_name = "NAME")]
    name: String,
    /// Role of the user; all but deployer remove its stacks, ports and host names
    #[arg(long, value_name = "ROLE", value_parser = ROLES)]
    role: Option<String>,
    /// Add a stack, or a pattern such as 'pr-*'
    #[arg(long, value_name = "STACK", value_delimiter = ',')]
    stack_add: Vec<String>,
    /// Remove a stack
    #[arg(long, value_name = "STACK", value_delimiter = ',')]
    stack_rm: Vec<String>,
    /// Add a port or range (FIRST-LAST)
    #[arg(long, value_name = "PORTS", value_delimiter = ',')]
    port_add: Vec<String>,
    /// Remove a port or range, written as 'user ls' shows it
    #[arg(long, value_name = "PORTS", value_delimiter = ',')]
    port_rm: Vec<String>,
    /// Add a host name that the deployer may route; *.example.com covers every name below it
    #[arg(
        long,
        visible_alias = "host",
        value_name = "NAME",
        value_delimiter = ','
    )]
    host_add: Vec<String>,
    /// Remove a host name, written as 'user inspect' shows it
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    host_rm: Vec<String>,
    /// Let the deployer use 'stack deploy --build'; --build=false ends that
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    build: Option<bool>,
    /// Make its stacks disposable: no backups or standbys, and 'stack rm' deletes their new volumes; --disposable=false ends that
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    disposable: Option<bool>,
    /// Agree that this existing stack becomes disposable, instead of being asked
    #[arg(long, value_name = "STACK", value_delimiter = ',')]
    confirm_stack: Vec<String>,
}

/// Runs the subcommand.
pub fn run<'a>(session: &'a mut Session, command: &'a UserCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            UserCommand::Create(args) => {
                let confirmed = stacks::review(
                    session,
                    &args.name,
                    &args.stack,
                    args.disposable,
                    &args.confirm_stack,
                )
                .await?;
                let pending = Pending::prepare(session, &args.certificate).await?;
                let request = UserCreateRequest {
                    name: args.name.clone(),
                    spec: UserSpec {
                        role: args.role.clone(),
                        stacks: args.stack.clone(),
                        ports: args.port.clone(),
                        hosts: args.host.clone(),
                        build: args.build,
                        disposable: args.disposable,
                    },
                    certificate: pending.request.clone(),
                };
                let query = Vec::from_iter(confirmed.as_deref().map(|it| ("confirm", it)));
                let issued = session
                    .client
                    .post_json("/users/create", &query, Some(&request))
                    .await?;
                pending.finish(session, &args.name, &issued)
            }
            UserCommand::Renew { name, certificate } => {
                let pending = Pending::prepare(session, certificate).await?;
                let path = object("/users", name, "/renew")?;
                let issued = session
                    .client
                    .post_json(&path, &[], Some(&pending.request))
                    .await?;
                pending.finish(session, name, &issued)
            }
            UserCommand::Ls(format) => {
                let mut users: Vec<User> = session.client.get("/users", &[]).await?;
                users.sort_by(|a, b| natural_order(&a.name, &b.name));
                format.write(session, &LAYOUT, users.iter().map(user_row).collect())
            }
            UserCommand::Inspect { names, format } => {
                let fetch = async |session: &mut Session, name: &str| {
                    session
                        .client
                        .get_bytes(&object("/users", name, "")?, &[])
                        .await
                };
                inspect(session, names, format, fetch).await
            }
            UserCommand::Update(args) => update(session, args).await,
            UserCommand::Rm { names } => {
                let remove = async |session: &mut Session, name: &str| {
                    session
                        .client
                        .delete(&object("/users", name, "")?, &[])
                        .await?;
                    Ok(name.to_owned())
                };
                session.each(names, remove).await
            }
        }
    })
}

fn user_row(user: &User) -> Row {
    let mut expires = notation::time::format(user.expires_at.unix_seconds(), 0);
    if user.expires_at.unix_seconds() < api_types::Timestamp::now().unix_seconds() {
        expires.push_str(" (expired)");
    }
    row([
        ("ID", user.name.clone().into()),
        ("Name", user.name.clone().into()),
        ("Role", user.spec.role.clone().into()),
        ("Stacks", user.spec.stacks.join(",").into()),
        ("Ports", user.spec.ports.join(",").into()),
        ("Hosts", user.spec.hosts.join(",").into()),
        ("Build", user.spec.build.into()),
        ("Disposable", user.spec.disposable.into()),
        ("Expires", expires.into()),
    ])
}

async fn update(session: &mut Session, args: &UpdateArgs) -> Result<()> {
    let lists = [
        &args.stack_add,
        &args.stack_rm,
        &args.port_add,
        &args.port_rm,
        &args.host_add,
        &args.host_rm,
        &args.confirm_stack,
    ];
    if args.role.is_none()
        && args.build.or(args.disposable).is_none()
        && lists.iter().all(|list| list.is_empty())
    {
        return Err(Error::usage(
            "nothing to change: give at least one flag, see 'starling user update --help'",
        ));
    }
    let user: User = session
        .client
        .get(&object("/users", &args.name, "")?, &[])
        .await?;
    let mut spec = user.spec;
    // A mistyped removal must not leave a right in place unnoticed.
    for (list, removed, what) in [
        (&mut spec.stacks, &args.stack_rm, "stack"),
        (&mut spec.ports, &args.port_rm, "port range"),
        (&mut spec.hosts, &args.host_rm, "host name"),
    ] {
        if let Some(missing) = removed.iter().find(|item| !list.contains(item)) {
            return Err(Error::Failed(format!(
                "user {} has no {what} {missing}: 'starling user inspect' shows its rights",
                args.name
            )));
        }
        list.retain(|item| !removed.contains(item));
    }
    if let Some(role) = &args.role {
        if role != "deployer" {
            spec = UserSpec::default();
        }
        spec.role.clone_from(role);
    }
    spec.stacks.extend_from_slice(&args.stack_add);
    spec.ports.extend_from_slice(&args.port_add);
    spec.hosts.extend_from_slice(&args.host_add);
    spec.build = args.build.unwrap_or(spec.build);
    spec.disposable = args.disposable.unwrap_or(spec.disposable);
    let reached = match args.disposable {
        Some(true) => &spec.stacks,
        _ => &args.stack_add,
    };
    let confirmed = stacks::review(
        session,
        &args.name,
        reached,
        spec.disposable,
        &args.confirm_stack,
    )
    .await?;
    let (path, version) = (
        object("/users", &args.name, "/update")?,
        user.version.index.to_string(),
    );
    let mut query = vec![("version", version.as_str())];
    query.extend(confirmed.as_deref().map(|it| ("confirm", it)));
    session.client.post(&path, &query, Some(&spec)).await?;
    session.console.line(&args.name)
}
