//! `top`.

use super::{first_and_rest, given, path};
use api_types::usage::Top;
use clap::Args;
use client::{BoxedFuture, Client, Result};
use console::Console;
use console::session::Session;
use console::table::align;

/// Flags of `top`.
#[derive(Debug, Clone, Args)]
#[command(override_usage = "starling top CONTAINER [ps OPTIONS]")]
pub struct TopArgs {
    /// The container, then options for ps, such as aux or -o pid,comm
    #[arg(value_name = "CONTAINER", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
}

pub(super) async fn run(session: &mut Session, args: &TopArgs) -> Result<()> {
    let (container, options) = first_and_rest(&args.words);
    top(&session.client, &mut session.console, container, options).await
}

/// Shows the processes of a container.
pub fn top<'a>(
    client: &'a Client,
    console: &'a mut Console,
    container: &'a str,
    ps_args: &'a [String],
) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let ps_args = (!ps_args.is_empty()).then(|| ps_args.join(" "));
        let query = given([("ps_args", ps_args.as_deref())]);
        let top: Top = client.get(&path(container, "/top")?, &query).await?;
        let rows = std::iter::once(&top.titles).chain(&top.processes);
        let text: String = rows.map(|cells| cells.join("\t") + "\n").collect();
        console.write(align(&text).as_bytes())
    })
}
