//! `ps`, `top`, `images` and `ls`.

use super::context::{ProjectContext, list};
use super::{ComposeArgs, Services};
use api_types::container::Port;
use api_types::usage::Top;
use api_types::{Filters, Timestamp};
use clap::Args;
use client::{Error, Result};
use commands::container::{container_row, path};
use commands::parse::flag;
use compose::containers::{Existing, labels};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::reference::Reference;
use console::session::{Session, filters};
use console::table::{align, short_id};
use notation::units::{human_duration, human_size};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const LAYOUT: Layout = Layout {
    headings: &[
        ("ID", "CONTAINER ID"),
        ("Name", "NAME"),
        ("Names", "NAMES"),
        ("Project", "PROJECT"),
        ("Service", "SERVICE"),
        ("Image", "IMAGE"),
        ("Command", "COMMAND"),
        ("CreatedAt", "CREATED AT"),
        ("RunningFor", "CREATED"),
        ("State", "STATE"),
        ("Status", "STATUS"),
        ("Health", "HEALTH"),
        ("ExitCode", "EXIT CODE"),
        ("Ports", "PORTS"),
        ("Publishers", "PUBLISHERS"),
        ("Size", "SIZE"),
        ("Labels", "LABELS"),
        ("Label", ""),
        ("Mounts", "MOUNTS"),
        ("LocalVolumes", "LOCAL VOLUMES"),
        ("Networks", "NETWORKS"),
    ],
    table: r"{{.Name}}\t{{.Image}}\t{{.Command}}\t{{.Service}}\t{{.RunningFor}}\t{{.Status}}\t{{.Ports}}",
};
const SIZE_DIGITS: usize = 3;

#[derive(Debug, Clone, Args)]
pub(super) struct PsArgs {
    #[command(flatten)]
    named: Services,
    /// Also show stopped containers and those created by 'run'
    #[arg(short, long)]
    all: bool,
    /// Filter by state
    #[arg(long, value_parser = ["created", "running", "paused", "restarting", "removing", "exited", "dead"])]
    status: Vec<String>,
    /// Filter by status=STATE, the same as --status
    #[arg(long, value_name = "NAME=VALUE")]
    filter: Vec<String>,
    /// Only display service names
    #[arg(long)]
    services: bool,
    /// Include containers of services not defined in the Compose file (default true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    orphans: Option<bool>,
    /// Do not truncate output
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Clone, Args)]
struct OutputFormat {
    /// Format the output
    #[arg(long, default_value = "table", value_parser = ["table", "json"])]
    format: String,
    /// Only display IDs or names
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct ImagesArgs {
    #[command(flatten)]
    services: Services,
    #[command(flatten)]
    shape: OutputFormat,
}

#[derive(Debug, Clone, Args)]
pub(super) struct LsArgs {
    /// Also show stopped projects
    #[arg(short, long)]
    all: bool,
    /// Filter by name=PART; ^ and $ anchor the match
    #[arg(long, value_name = "NAME=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    shape: OutputFormat,
}

impl Services {
    /// Returns the containers sorted by name. If no service is named, orphans are included.
    pub(super) async fn containers(
        &self,
        session: &Session,
        all: &ComposeArgs,
    ) -> Result<(ProjectContext, Vec<Existing>)> {
        let (ctx, mut containers) =
            ProjectContext::of_containers(session, all, &self.names).await?;
        containers.retain(|it| {
            self.names.is_empty() || self.names.iter().any(|name| name == it.service())
        });
        containers.sort_by(|a, b| natural_order(a.name(), b.name()));
        Ok((ctx, containers))
    }
}

/// One list item in each output format.
struct Entry {
    key: String,
    json: Value,
    cells: Vec<String>,
}

impl OutputFormat {
    fn write(&self, session: &mut Session, headings: &str, entries: Vec<Entry>) -> Result<()> {
        let entries = entries.into_iter();
        if self.quiet {
            return BTreeSet::from_iter(entries.map(|it| it.key))
                .iter()
                .try_for_each(|key| session.console.line(key));
        }
        if self.format == "json" {
            return session
                .console
                .verbatim(Value::from_iter(entries.map(|it| it.json)).to_string());
        }
        let rows: String = entries.map(|it| it.cells.join("\t") + "\n").collect();
        session
            .console
            .write(align(&format!("{headings}\n{rows}")).as_bytes())
    }
}

fn only_filter(pairs: &[String], name: &str) -> Result<Filters> {
    let filters = filters(pairs)?;
    filters
        .allow(&[name])
        .map_err(|err| Error::usage(format!("{err}: only {name}= is supported")))?;
    Ok(filters)
}

pub(super) async fn containers(
    session: &mut Session,
    all: &ComposeArgs,
    args: &PsArgs,
) -> Result<()> {
    let mut wanted = only_filter(&args.filter, "status")?;
    for status in &args.status {
        wanted.add("status", status);
    }
    let (ctx, mut containers) = args.named.containers(session, all).await?;
    containers.retain(|it| {
        (args.all || it.is_replica() && (it.is_up() || !wanted.is_empty()))
            && wanted.exact("status", &it.summary.state)
            && (args.orphans != Some(false) || !it.is_orphan(&ctx.project))
    });
    if args.services {
        let services: BTreeSet<&str> = containers.iter().map(Existing::service).collect();
        return services
            .iter()
            .try_for_each(|name| session.console.line(name));
    }
    let rows = containers
        .iter()
        .map(|it| row_of(it, args.no_trunc || args.format.quiet));
    args.format.write(session, &LAYOUT, rows.collect())
}

fn row_of(container: &Existing, whole: bool) -> Row {
    let summary = &container.summary;
    // `Up 3 seconds (health: starting)`, `Exited (1) 2 minutes ago`.
    let remark = summary.status.split(['(', ')']).nth(1).unwrap_or_default();
    let health = if remark.contains("health") {
        remark.trim_start_matches("health: ")
    } else {
        ""
    };
    let publisher = |it: &Port| json!({"URL": it.ip, "TargetPort": it.private_port, "PublishedPort": it.public_port, "Protocol": it.kind});
    let mut all = container_row(summary, whole, Timestamp::now());
    all.remove("Platform");
    all.extend(row([
        ("Name", container.name().into()),
        ("Project", container.label(labels::PROJECT).into()),
        ("Service", container.service().into()),
        ("Health", health.into()),
        ("ExitCode", remark.parse::<i64>().unwrap_or(0).into()),
        ("Publishers", summary.ports.iter().map(publisher).collect()),
    ]));
    all
}

pub(super) async fn processes(
    session: &mut Session,
    all: &ComposeArgs,
    services: &Services,
) -> Result<()> {
    let (ctx, containers) = services.containers(session, all).await?;
    let mut text = String::new();
    for container in containers.iter().filter(|it| it.is_up()) {
        let top: Top = match ctx
            .client
            .get(&path(&container.summary.id, "/top")?, &[])
            .await
        {
            // The container has just exited.
            Err(Error::Api {
                status: 404 | 409, ..
            }) => continue,
            top => top?,
        };
        if text.is_empty() {
            text = format!("SERVICE\t#\t{}\n", top.titles.join("\t"));
        }
        let prefix = format!(
            "{}\t{}",
            container.service(),
            container.label(labels::NUMBER)
        );
        text.extend(
            top.processes
                .iter()
                .map(|cells| format!("{prefix}\t{}\n", cells.join("\t"))),
        );
    }
    session.console.write(align(&text).as_bytes())
}

pub(super) async fn images(
    session: &mut Session,
    all: &ComposeArgs,
    args: &ImagesArgs,
) -> Result<()> {
    let (ctx, containers) = args.services.containers(session, all).await?;
    let ids = containers.iter().map(|it| it.summary.image_id.clone());
    let images = ctx.images_named(ids).await?;
    let entry = |container: &Existing| {
        let (id, name) = (&container.summary.image_id, container.name().to_owned());
        let image = images.get(id).cloned().unwrap_or_default();
        let reference = Reference::parse(&container.summary.image)
            .ok()
            .filter(|it| it.name != "sha256");
        let (repository, tag) = reference
            .map(Reference::with_default_tag)
            .map(|it| (it.name, it.tag))
            .unzip();
        let [repository, tag] =
            [repository, tag.flatten()].map(|it| it.unwrap_or_else(|| "<none>".to_owned()));
        let platform = format!("{}/{}", image.os, image.architecture);
        let age = notation::time::parse_nanos(&image.created)
            .map(|it| Timestamp::now().since(Timestamp::from_unix_nanos(it)));
        let age = age.map_or("N/A".to_owned(), |it| format!("{} ago", human_duration(it)));
        Entry {
            key: id.trim_start_matches("sha256:").to_owned(),
            json: json!({
                "ID": id, "ContainerName": name, "Repository": repository, "Tag": tag, "Platform": platform,
                "Size": image.size, "Created": image.created, "LastTagTime": image.metadata.last_tag_time,
            }),
            cells: vec![
                name,
                repository,
                tag,
                platform,
                short_id(id),
                human_size(image.size, SIZE_DIGITS),
                age,
            ],
        }
    };
    let headings = "CONTAINER\tREPOSITORY\tTAG\tPLATFORM\tIMAGE ID\tSIZE\tCREATED";
    args.shape
        .write(session, headings, containers.iter().map(entry).collect())
}

pub(super) async fn projects(session: &mut Session, args: &LsArgs) -> Result<()> {
    let wanted = only_filter(&args.filter, "name")?;
    let containers = list(
        &session.client,
        Filters::new().add("label", labels::PROJECT),
    )
    .await?;
    let mut projects: BTreeMap<&str, (BTreeMap<&str, usize>, Vec<&str>)> = BTreeMap::new();
    for container in containers.iter().filter(|it| args.all || it.is_up()) {
        let (states, files) = projects
            .entry(container.label(labels::PROJECT))
            .or_default();
        *states.entry(&container.summary.state).or_default() += 1;
        for file in container.label(labels::FILES).split_terminator(',') {
            if !files.contains(&file) {
                files.push(file);
            }
        }
    }
    projects.retain(|name, _| wanted.any("name", |part| format!("^{name}$").contains(part)));
    let entries = projects.into_iter().map(|(name, (states, files))| {
        let states: Vec<String> = states
            .iter()
            .map(|(state, count)| format!("{state}({count})"))
            .collect();
        let (status, files) = (states.join(", "), files.join(","));
        Entry {
            key: name.to_owned(),
            json: json!({"Name": name, "Status": status, "ConfigFiles": files}),
            cells: vec![name.to_owned(), status, files],
        }
    });
    args.shape
        .write(session, "NAME\tSTATUS\tCONFIG FILES", entries.collect())
}
