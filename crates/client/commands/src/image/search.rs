//! `search`.

use api_types::image::SearchResult;
use clap::Args;
use client::{BoxedFuture, Error, Result};
use console::listing::{Format, Layout, Row, row};
use console::session::{Session, filters};
use console::table::ellipsis;

const LAYOUT: Layout = Layout {
    headings: &[
        ("Name", "NAME"),
        ("Description", "DESCRIPTION"),
        ("StarCount", "STARS"),
        ("IsOfficial", "OFFICIAL"),
    ],
    table: r"{{.Name}}\t{{.Description}}\t{{.StarCount}}\t{{.IsOfficial}}",
};
/// The maximum width of a description without `--no-trunc`.
const DESCRIPTION_WIDTH: usize = 45;

/// Flags of `search`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling search nginx\n  starling search --registry registry.local:5000 team"
)]
pub struct SearchArgs {
    /// Part of a repository name; omit it with --registry to list all repositories
    #[arg(value_name = "[REGISTRY/]TERM", required_unless_present = "registry")]
    pub term: Option<String>,
    /// Registry to search (default: Docker Hub)
    #[arg(long, value_name = "HOST[:PORT]")]
    pub registry: Option<String>,
    /// Filter by stars=3 or is-official=true
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub filter: Vec<String>,
    /// Maximum number of results, up to 100 (default 25)
    #[arg(long, value_name = "NUMBER")]
    pub limit: Option<u32>,
    /// Do not truncate descriptions
    #[arg(long)]
    pub no_trunc: bool,
    /// Format the output: 'table', 'table TEMPLATE', 'json', or a Go TEMPLATE such as '{{.Name}}'
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
}

/// Lists the repositories that a registry finds.
pub fn search<'a>(session: &'a mut Session, args: &'a SearchArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let term = term(
            args.registry.as_deref(),
            args.term.as_deref().unwrap_or_default(),
        )?;
        if let Some((registry, _)) = term.split_once('/').filter(|(first, _)| is_registry(first)) {
            session.use_registry_auth(&format!("{registry}/any"), false)?;
        }
        let (wanted, limit) = (
            filters(&args.filter)?.to_json(),
            args.limit.unwrap_or(0).to_string(),
        );
        let query = [
            ("term", term.as_str()),
            ("filters", &wanted),
            ("limit", &limit),
        ];
        let found: Vec<SearchResult> = session.client.get("/images/search", &query).await?;
        let format = args.format.as_deref().unwrap_or_default();
        let as_docker = console::program::is_docker() && format.contains("json");
        let rows = found.iter().map(|one| {
            let mut row = result_row(one, args.no_trunc);
            if as_docker {
                row.insert("IsOfficial".into(), one.is_official.to_string().into());
            }
            row
        });
        let format = Format {
            format: args.format.clone(),
            quiet: false,
        };
        format.write(session, &LAYOUT, rows.collect())
    })
}

fn term(registry: Option<&str>, words: &str) -> Result<String> {
    let Some(registry) = registry else {
        return Ok(words.to_owned());
    };
    let host = registry
        .split_once("://")
        .map_or(registry, |(_, host)| host)
        .trim_end_matches('/');
    if !is_registry(host) {
        return Err(Error::usage(format!(
            "{host:?} would be treated as a Docker Hub user: specify the registry with its domain or its port"
        )));
    }
    Ok(format!("{host}/{words}"))
}

fn is_registry(host: &str) -> bool {
    !host.contains('/') && (host.contains(['.', ':']) || host == "localhost")
}

fn result_row(found: &SearchResult, no_trunc: bool) -> Row {
    // The text is untrusted and could contain terminal control sequences.
    let plain = |text: &str| text.replace(char::is_control, " ");
    let description = plain(&found.description);
    row([
        ("Name", plain(&found.name).into()),
        (
            "Description",
            if no_trunc {
                description
            } else {
                ellipsis(&description, DESCRIPTION_WIDTH)
            }
            .into(),
        ),
        ("StarCount", found.star_count.to_string().into()),
        (
            "IsOfficial",
            if found.is_official { "[OK]" } else { "" }.into(),
        ),
    ])
}

#[cfg(test)]
mod tests {
    use super::term;

    #[test]
    fn a_registry_search_never_goes_to_docker_hub() {
        assert_eq!(term(Some("https://r.test/"), "a").unwrap(), "r.test/a");
        assert!(term(Some("intern"), "a").is_err() && term(Some("intern/v2.0"), "a").is_err());
    }
}
