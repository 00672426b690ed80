//! `system df`.

use crate::build::cache;
use crate::container::{self, container_row};
use crate::prune::size;
use api_types::usage::DiskUsage;
use api_types::volume::Volume;
use api_types::{Timestamp, image};
use clap::Args;
use client::Result;
use console::listing::{Format, Layout, Row, row};
use console::session::Session;
use console::table::short_id;
use console::template::Missing;
use notation::units::human_duration;

const TOTALS: Layout = Layout {
    headings: &[
        ("Type", "TYPE"),
        ("TotalCount", "TOTAL"),
        ("Active", "ACTIVE"),
        ("Size", "SIZE"),
        ("Reclaimable", "RECLAIMABLE"),
    ],
    table: r"{{.Type}}\t{{.TotalCount}}\t{{.Active}}\t{{.Size}}\t{{.Reclaimable}}",
};
const IMAGES: Layout = Layout {
    headings: &[
        ("Repository", "REPOSITORY"),
        ("Tag", "TAG"),
        ("ID", "IMAGE ID"),
        ("CreatedSince", "CREATED"),
        ("Size", "SIZE"),
        ("SharedSize", "SHARED SIZE"),
        ("UniqueSize", "UNIQUE SIZE"),
        ("Containers", "CONTAINERS"),
    ],
    table: r"{{.Repository}}\t{{.Tag}}\t{{.ID}}\t{{.CreatedSince}}\t{{.Size}}\t{{.SharedSize}}\t{{.UniqueSize}}\t{{.Containers}}",
};
const CONTAINERS: Layout = Layout {
    headings: container::HEADINGS,
    table: r"{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.LocalVolumes}}\t{{.Size}}\t{{.RunningFor}}\t{{.Status}}\t{{.Names}}",
};
const VOLUMES: Layout = Layout {
    headings: &[
        ("Name", "VOLUME NAME"),
        ("Links", "LINKS"),
        ("Size", "SIZE"),
    ],
    table: r"{{.Name}}\t{{.Links}}\t{{.Size}}",
};

/// Flags of `system df`.
#[derive(Debug, Clone, Args)]
pub struct DfArgs {
    /// Show detailed space usage for each image, container and volume
    #[arg(short, long)]
    verbose: bool,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Type}}: {{.Size}}'
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

pub(crate) async fn df(session: &mut Session, args: &DfArgs) -> Result<()> {
    let usage: DiskUsage = session.client.get("/system/df", &[]).await?;
    if !args.verbose {
        let format = Format {
            format: args.format.clone(),
            quiet: false,
        };
        return format.write(session, &TOTALS, totals(&usage));
    }
    let now = Timestamp::now();
    let format = args.format.as_deref().filter(|format| *format != "table");
    // Docker's client truncates only in tables.
    let as_docker = format.is_some() && console::program::is_docker();
    let images: Vec<Row> = usage
        .images
        .iter()
        .flatten()
        .map(|image| image_row(image, as_docker, now))
        .collect();
    let volumes: Vec<Row> = usage.volumes.iter().flatten().map(volume_row).collect();
    let containers = usage.containers.into_iter().flatten().map(|mut one| {
        // The image is counted above.
        one.size_root_fs = 0;
        container_row(&one, as_docker, now)
    });
    let containers: Vec<Row> = containers.collect();
    if let Some(format) = format {
        let mut cache = usage.build_cache.unwrap_or_default();
        if as_docker {
            cache = cache::docker_rows(&cache)
                .into_iter()
                .map(Into::into)
                .collect();
        }
        let all = serde_json::json!({"Images": images, "Containers": containers, "Volumes": volumes, "BuildCache": cache});
        return session
            .console
            .verbatim(super::version::template(format)?.render(&all, Missing::Error)?);
    }
    for (kind, layout, rows) in [
        ("Images", IMAGES, images),
        ("Containers", CONTAINERS, containers),
        ("Local Volumes", VOLUMES, volumes),
    ] {
        let table = Format::default().render(&layout, rows)?;
        session
            .console
            .line(format!("{kind} space usage:\n\n{table}"))?;
    }
    match usage.build_cache.as_deref() {
        None | Some([]) => Ok(()),
        Some(records) => session.console.line(cache::table(records)?),
    }
}

fn totals(usage: &DiskUsage) -> Vec<Row> {
    let images = usage
        .images
        .iter()
        .flatten()
        .map(|one| (one.containers > 0, one.size - one.shared_size.max(0)));
    let containers = usage.containers.iter().flatten();
    let containers = containers.map(|one| {
        (
            matches!(one.state.as_str(), "running" | "paused" | "restarting"),
            one.size_rw,
        )
    });
    let volumes = usage
        .volumes
        .iter()
        .flatten()
        .map(|one| one.usage_data.clone().unwrap_or_default());
    let cache = usage
        .build_cache
        .iter()
        .flatten()
        .map(|one| (one["InUse"] == true, cache::own_bytes(one)));
    vec![
        total("Images", Some(usage.layers_size), images),
        total("Containers", None, containers),
        total(
            "Local Volumes",
            None,
            volumes.map(|one| (one.ref_count > 0, one.size)),
        ),
        total("Build Cache", None, cache),
    ]
}

/// Builds a summary row from whether each object is in use and its unshared size. `whole` is the total size of objects
/// that share data.
fn total(kind: &str, whole: Option<i64>, things: impl Iterator<Item = (bool, i64)>) -> Row {
    let (active, idle): (Vec<_>, Vec<_>) = things.partition(|(active, _)| *active);
    let sum = |things: &[(bool, i64)]| things.iter().map(|(_, bytes)| bytes.max(&0)).sum::<i64>();
    let whole = whole.unwrap_or(sum(&active) + sum(&idle));
    let free = if active.is_empty() { whole } else { sum(&idle) };
    let share = if whole > 0 {
        format!(" ({}%)", free * 100 / whole)
    } else {
        String::new()
    };
    row([
        ("Type", kind.into()),
        ("TotalCount", (active.len() + idle.len()).to_string().into()),
        ("Active", active.len().to_string().into()),
        ("Size", size(whole).into()),
        ("Reclaimable", (size(free) + &share).into()),
    ])
}

fn image_row(image: &image::Summary, whole: bool, now: Timestamp) -> Row {
    let name = image
        .repo_tags
        .first()
        .and_then(|name| name.rsplit_once(':'));
    let (repository, tag) = name.unwrap_or(("<none>", "<none>"));
    let created = Timestamp::new(image.created, 0);
    let age = human_duration(now.since(created));
    let id = if whole {
        image.id.clone()
    } else {
        short_id(&image.id)
    };
    row([
        ("Repository", repository.into()),
        ("Tag", tag.into()),
        ("ID", id.into()),
        ("Digest", "".into()),
        ("CreatedAt", console::times::go_time(created).into()),
        ("VirtualSize", size(image.size).into()),
        ("CreatedSince", format!("{age} ago").into()),
        ("Size", size(image.size).into()),
        ("SharedSize", size(image.shared_size).into()),
        (
            "UniqueSize",
            size(image.size - image.shared_size.max(0)).into(),
        ),
        ("Containers", image.containers.to_string().into()),
    ])
}

fn volume_row(volume: &Volume) -> Row {
    let usage = volume.usage_data.clone().unwrap_or_default();
    let mut fields = crate::volume::volume_row(volume);
    fields.extend(row([
        ("Links", usage.ref_count.to_string().into()),
        ("Size", size(usage.size).into()),
    ]));
    fields
}
