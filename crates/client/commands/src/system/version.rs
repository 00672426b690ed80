//! `version`.

use api_types::system::VersionInfo;
use clap::Args;
use client::{BoxedFuture, Result};
use console::program::{self, Part};
use console::session::Session;
use console::template::{Missing, Template, unescape};
use serde_json::{Value, json};

/// Flags of `version`.
#[derive(Debug, Clone, Default, Args)]
pub struct VersionArgs {
    /// Format the output: 'json', or a Go TEMPLATE such as '{{.Server.Version}}'
    #[arg(short = 'f', long, value_name = "FORMAT")]
    pub format: Option<String>,
}

/// Prints the versions of the client and the daemon. The client's is printed even if the daemon is unreachable.
pub fn version<'a>(session: &'a mut Session, args: &'a VersionArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let server: Result<VersionInfo> = session.client.get("/version", &[]).await;
        let format = args.format.as_deref().filter(|format| !format.is_empty());
        // Installers compare the versions that they get from `docker` with a minimum.
        let server = match program::is_docker() {
            true => server,
            false => server.map(with_own_version),
        };
        let api = session
            .client
            .version()
            .await
            .unwrap_or_else(|_| api_types::API_VERSION.to_owned());
        let client = json!({
            "Platform": {"Name": "Starling"},
            "Version": Part::Cli.version(),
            "ApiVersion": api,
            "APIVersion": api,
            "DefaultAPIVersion": api_types::API_VERSION,
            "Os": std::env::consts::OS.replace("macos", "darwin"),
            "Arch": architecture(),
            "Context": session.client.host().context,
        });
        match format {
            None => print(session, &client, server.as_ref().ok())?,
            Some(format) => {
                let server = server.as_ref().ok().map(|server| json!(server));
                session.console.verbatim(
                    template(format)?
                        .render(&json!({"Client": client, "Server": server}), Missing::Empty)?,
                )?;
            }
        }
        server.map(|_| ())
    })
}

/// Starling's daemon reports a Docker version at the top level, for clients that compare it. Its real version is that
/// of the engine component.
fn with_own_version(mut server: VersionInfo) -> VersionInfo {
    let engine = server.components.iter().find(|it| it.name == "Engine");
    if let Some(engine) = engine.filter(|_| server.platform.name == console::program::OUR_PLATFORM)
    {
        server.version.clone_from(&engine.version);
    }
    server
}

/// Returns the architecture in Go's spelling, as Docker prints it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn print(session: &mut Session, client: &Value, server: Option<&VersionInfo>) -> Result<()> {
    let text = |name: &str| client[name].as_str().unwrap_or_default().to_owned();
    let downgraded = if text("ApiVersion") == text("DefaultAPIVersion") {
        String::new()
    } else {
        format!(" (downgraded from {})", text("DefaultAPIVersion"))
    };
    let own = match program::is_docker() {
        true => env!("CARGO_PKG_VERSION"),
        false => "",
    };
    let mut lines = vec!["Client: Starling".to_owned()];
    lines.extend(fields(
        1,
        &[
            ("Version", text("Version")),
            ("API version", text("ApiVersion") + &downgraded),
            ("OS/Arch", format!("{}/{}", text("Os"), text("Arch"))),
            ("Starling", own.to_owned()),
        ],
    ));
    if let Some(server) = server {
        let name = if server.platform.name.is_empty() {
            String::new()
        } else {
            format!(" {}", server.platform.name)
        };
        lines.push(format!("\nServer:{name}"));
        for component in &server.components {
            lines.push(format!(" {}:", component.name));
            lines.extend(component_fields(component));
        }
        if server.components.is_empty() {
            lines.extend(fields(
                1,
                &[
                    ("Version", server.version.clone()),
                    ("API version", server.api_version.clone()),
                ],
            ));
        }
    }
    session.console.line(lines.join("\n"))
}

fn component_fields(component: &api_types::system::ComponentVersion) -> Vec<String> {
    let detail = |name: &str| component.details.get(name).cloned().unwrap_or_default();
    if component.name != "Engine" {
        let details = component
            .details
            .iter()
            .map(|(name, value)| (name.as_str(), value.clone()));
        return fields(
            2,
            &std::iter::once(("Version", component.version.clone()))
                .chain(details)
                .collect::<Vec<_>>(),
        );
    }
    let api = format!(
        "{} (minimum version {})",
        detail("ApiVersion"),
        detail("MinAPIVersion")
    );
    let known = [
        ("Version", component.version.clone()),
        ("API version", api),
        ("Git commit", detail("GitCommit")),
        ("Built", detail("BuildTime")),
        ("OS/Arch", format!("{}/{}", detail("Os"), detail("Arch"))),
        ("Kernel", detail("KernelVersion")),
        ("Experimental", detail("Experimental")),
    ];
    fields(2, &known)
}

/// Formats `name: value` lines with aligned values. Empty values are omitted.
fn fields(depth: usize, pairs: &[(&str, String)]) -> Vec<String> {
    const VALUE_COLUMN: usize = 20;
    let width = VALUE_COLUMN - depth;
    pairs
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{}{:<width$}{value}", " ".repeat(depth), format!("{name}:")))
        .collect()
}

/// The template of a `--format` flag.
pub(super) fn template(format: &str) -> Result<Template> {
    Template::parse(&if format == "json" {
        "{{json .}}".to_owned()
    } else {
        unescape(format)
    })
}
