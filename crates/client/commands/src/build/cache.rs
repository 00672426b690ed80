//! `builder du` and `builder prune`.

use crate::prune::{deleted, size, total};
use api_types::usage::DiskUsage;
use api_types::{Filters, Timestamp};
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, filters};
use console::table::{ellipsis, short_id};
use notation::units::{human_duration, parse_bytes};
use serde_json::Value;

/// The width of a step's description in a table, in characters.
const DESCRIPTION_WIDTH: usize = 50;
const HEADINGS: &[(&str, &str)] = &[
    ("ID", "CACHE ID"),
    ("CacheType", "CACHE TYPE"),
    ("Size", "SIZE"),
    ("CreatedSince", "CREATED"),
    ("LastUsedSince", "LAST USED"),
    ("UsageCount", "USAGE"),
    ("Shared", "SHARED"),
    ("Reclaimable", "RECLAIMABLE"),
    ("Description", "DESCRIPTION"),
];
const DU: Layout = Layout {
    headings: HEADINGS,
    table: r"{{.ID}}\t{{.Reclaimable}}\t{{.Size}}\t{{.LastUsedSince}}\t{{.Description}}",
};
const DF: Layout = Layout {
    headings: HEADINGS,
    table: r"{{.ID}}\t{{.CacheType}}\t{{.Size}}\t{{.CreatedSince}}\t{{.LastUsedSince}}\t{{.UsageCount}}\t{{.Shared}}",
};

/// Flags of `builder du`.
#[derive(Debug, Clone, Args)]
pub struct DuArgs {
    /// Do not truncate IDs and descriptions
    #[arg(long, alias = "no-trunc")]
    verbose: bool,
    #[command(flatten)]
    format: Format,
}

/// Flags of `builder prune`.
#[derive(Debug, Clone, Args)]
pub struct PruneArgs {
    /// Remove all cache that no running build uses, including steps whose layers belong to an image
    #[arg(short, long)]
    all: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Only what matches, as until=24h, id=ID or type=exec.cachemount
    #[arg(long, value_name = "NAME=VALUE")]
    filter: Vec<String>,
    /// Amount of the most recently used cache to keep
    #[arg(long, visible_alias = "keep-storage", value_name = "BYTES", value_parser = parse_bytes)]
    reserved_space: Option<i64>,
    /// Maximum amount of disk space to keep for cache
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    max_used_space: Option<i64>,
    /// Target amount of free disk space after pruning
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    min_free_space: Option<i64>,
}

pub(super) async fn du(session: &mut Session, args: &DuArgs) -> Result<()> {
    let usage: DiskUsage = session
        .client
        .get("/system/df", &[("type", "build-cache")])
        .await?;
    let mut records = usage.build_cache.unwrap_or_default();
    records.sort_by_key(|record| std::cmp::Reverse(bytes(record)));
    args.format.write(
        session,
        &DU,
        rows(&records, args.format.is_table() && !args.verbose),
    )?;
    if args.format.quiet || args.format.format.is_some() {
        return Ok(());
    }
    let all: i64 = records.iter().map(bytes).sum();
    let own: i64 = records.iter().map(own_bytes).sum();
    let free = records
        .iter()
        .filter(|record| record["InUse"] != true)
        .map(own_bytes)
        .sum();
    let [shared, free, all] = [all - own, free, all].map(size);
    session.console.line(format!(
        "Shared:       {shared}\nReclaimable:  {free}\nTotal:        {all}"
    ))
}

/// Renders the build cache section of `system df -v`.
pub fn table(records: &[Value]) -> Result<String> {
    let own = size(records.iter().map(own_bytes).sum());
    let table = Format::default().render(&DF, rows(records, true))?;
    Ok(format!("Build cache usage: {own}\n\n{table}"))
}

/// The rows of `system df -v --format` in Docker's client, which has more fields than buildx, all of them text.
pub fn docker_rows(records: &[Value]) -> Vec<Row> {
    let complete = |(mut fields, record): (Row, &Value)| {
        let time = |key: &str| {
            let time = record[key].as_str().and_then(|text| text.parse().ok());
            time.map(console::times::go_time).unwrap_or_default()
        };
        let parents = record["Parents"].as_array().into_iter().flatten();
        let parents = Vec::from_iter(parents.filter_map(Value::as_str));
        fields.remove("Reclaimable");
        fields.extend(row([
            ("Parent", parents.join(", ").into()),
            ("CreatedAt", time("CreatedAt").into()),
            ("LastUsedAt", time("LastUsedAt").into()),
            (
                "UsageCount",
                record["UsageCount"]
                    .as_i64()
                    .unwrap_or(0)
                    .to_string()
                    .into(),
            ),
            ("InUse", (record["InUse"] == true).to_string().into()),
            ("Shared", (record["Shared"] == true).to_string().into()),
        ]));
        fields
    };
    rows(records, false)
        .into_iter()
        .zip(records)
        .map(complete)
        .collect()
}

fn bytes(record: &Value) -> i64 {
    record["Size"].as_i64().unwrap_or(0)
}

/// Returns the record's size, or 0 if it is shared with an image, where it is already counted.
pub fn own_bytes(record: &Value) -> i64 {
    if record["Shared"] == true {
        0
    } else {
        bytes(record)
    }
}

fn rows(records: &[Value], short: bool) -> Vec<Row> {
    let now = Timestamp::now();
    let one = |record: &Value| {
        let text = |key: &str| record[key].as_str().unwrap_or_default();
        let ago = |key: &str| match notation::time::parse(text(key)) {
            Some((seconds, _)) => human_duration(now.since(Timestamp::new(seconds, 0))) + " ago",
            None => String::new(),
        };
        let (id, description) = match short {
            true => (
                short_id(text("ID")),
                ellipsis(text("Description"), DESCRIPTION_WIDTH),
            ),
            false => (text("ID").to_owned(), text("Description").to_owned()),
        };
        row([
            ("ID", id.into()),
            ("CacheType", text("Type").into()),
            ("Size", size(bytes(record)).into()),
            ("CreatedSince", ago("CreatedAt").into()),
            ("LastUsedSince", ago("LastUsedAt").into()),
            ("UsageCount", record["UsageCount"].clone()),
            ("Shared", (record["Shared"] == true).into()),
            ("Reclaimable", (record["InUse"] != true).into()),
            ("Description", description.into()),
        ])
    };
    records.iter().map(one).collect()
}

pub(super) async fn prune(session: &mut Session, args: &PruneArgs) -> Result<()> {
    let wanted = filters(&args.filter)?;
    let which = if args.all { "all" } else { "all dangling" };
    if !args.force
        && !confirmed(
            session,
            &format!("WARNING! This will remove {which} build cache."),
        )?
    {
        return Err(Error::Failed("builder prune has been cancelled".to_owned()));
    }
    let limits = [
        ("keep-storage", args.reserved_space),
        ("reserved-space", args.reserved_space),
        ("max-used-space", args.max_used_space),
        ("min-free-space", args.min_free_space),
    ];
    let limits: Vec<_> = limits
        .into_iter()
        .filter_map(|(key, bytes)| Some((key, bytes?.to_string())))
        .collect();
    let freed = remove(session, args.all, &wanted, &limits).await?;
    total(session, freed)
}

/// Prunes the cache, prints the removed records and returns the bytes reclaimed.
pub(crate) async fn remove(
    session: &mut Session,
    all: bool,
    wanted: &Filters,
    limits: &[(&str, String)],
) -> Result<u64> {
    let wanted = wanted.to_json();
    let mut query = vec![("all", if all { "1" } else { "0" }), ("filters", &wanted)];
    query.extend(limits.iter().map(|(key, value)| (*key, value.as_str())));
    let report: Value = session
        .client
        .post_json("/build/prune", &query, None::<&()>)
        .await?;
    deleted(
        session,
        "build cache objects",
        serde_json::from_value(report["CachesDeleted"].clone()).ok(),
    )?;
    Ok(report["SpaceReclaimed"].as_u64().unwrap_or(0))
}
