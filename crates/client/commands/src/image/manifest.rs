//! `manifest`: manifest lists, which give the images of several platforms one name in a registry.

use super::drafts::{DOCKER_MANIFEST, Draft, content, in_full};
use api_types::image::{Descriptor, RemoteManifest};
use clap::{Args, Subcommand};
use client::{BoxedFuture, Error, Result};
use console::inspect::indent_json;
use console::session::{Session, object};
use serde::{Deserialize, Serialize};

const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// The subcommands for manifests.
#[derive(Debug, Clone, Subcommand)]
pub enum ManifestCommand {
    /// Create a local manifest list from images in a registry
    Create(CreateArgs),
    /// Set the platform of an image in a local manifest list
    Annotate(AnnotateArgs),
    /// Display an image manifest or manifest list
    Inspect(InspectArgs),
    /// Push a manifest list to a registry
    Push(PushArgs),
    /// Delete one or more manifest lists from local storage
    Rm {
        /// Manifest list names
        #[arg(required = true, value_name = "LIST")]
        lists: Vec<String>,
    },
}

/// Flags of `manifest create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// Name of the manifest list
    list: String,
    /// The images to add
    #[arg(required = true, value_name = "MANIFEST")]
    images: Vec<String>,
    /// Amend an existing manifest list
    #[arg(short, long)]
    amend: bool,
    #[command(flatten)]
    access: Access,
}

/// Flags of `manifest annotate`.
#[derive(Debug, Clone, Args)]
pub struct AnnotateArgs {
    /// Manifest list name
    list: String,
    /// An image in the list
    #[arg(value_name = "MANIFEST")]
    image: String,
    /// Set the architecture, e.g. arm64
    #[arg(long)]
    arch: Option<String>,
    /// Set the operating system
    #[arg(long)]
    os: Option<String>,
    /// Set required operating system features
    #[arg(long, value_delimiter = ',', value_name = "FEATURE")]
    os_features: Vec<String>,
    /// Set the operating system version
    #[arg(long, value_name = "VERSION")]
    os_version: Option<String>,
    /// Set the architecture variant, e.g. v7
    #[arg(long)]
    variant: Option<String>,
}

/// Flags of `manifest inspect`.
#[derive(Debug, Clone, Args)]
pub struct InspectArgs {
    /// A local manifest list, or a name in a registry
    name: String,
    /// Show only this image of a local manifest list
    #[arg(value_name = "MANIFEST")]
    image: Option<String>,
    /// Also show the digest, platform and layers of each image
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    access: Access,
}

/// Flags of `manifest push`.
#[derive(Debug, Clone, Args)]
pub struct PushArgs {
    /// Manifest list name
    list: String,
    /// Remove the local manifest list after the push
    #[arg(short, long)]
    purge: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Debug, Clone, Copy, Args)]
struct Access {
    /// Allow plain HTTP and unverified certificates
    #[arg(long)]
    insecure: bool,
}

impl Access {
    fn query(self) -> [(&'static str, &'static str); 1] {
        [("insecure", if self.insecure { "1" } else { "0" })]
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct List {
    schema_version: u32,
    media_type: String,
    manifests: Vec<Descriptor>,
}

/// Runs the subcommand.
pub fn manifest<'a>(session: &'a mut Session, command: &'a ManifestCommand) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        match command {
            ManifestCommand::Create(args) => create(session, args).await,
            ManifestCommand::Annotate(args) => annotate(session, args),
            ManifestCommand::Inspect(args) => {
                let json = inspect(session, args).await?;
                session.console.verbatim(indent_json(&json).trim_end())
            }
            ManifestCommand::Push(args) => push(session, args).await,
            ManifestCommand::Rm { lists } => lists
                .iter()
                .try_for_each(|list| Draft::of(session, list)?.remove()),
        }
    })
}

async fn fetch(session: &Session, name: &str, access: Access) -> Result<RemoteManifest> {
    // Set the header even without credentials, since the previous ones may be for another registry.
    session.use_registry_auth(name, true)?;
    session
        .client
        .get(
            &object("/distribution", name, "/manifest")?,
            &access.query(),
        )
        .await
}

fn is_list(manifest: &RemoteManifest) -> bool {
    matches!(
        manifest.descriptor.media_type.as_str(),
        DOCKER_LIST | OCI_INDEX
    )
}

async fn create(session: &mut Session, args: &CreateArgs) -> Result<()> {
    let draft = Draft::of(session, &args.list)?;
    if draft.exists() && !args.amend {
        return Err(Error::usage(
            "refusing to amend an existing manifest list with no --amend flag",
        ));
    }
    let mut entries = Vec::new();
    for image in &args.images {
        let entry = fetch(session, image, args.access).await?;
        if is_list(&entry) {
            return Err(Error::Failed(format!(
                "{} is a manifest list",
                entry.reference
            )));
        }
        // An image that has not changed keeps its annotations.
        let kept = draft
            .entry(image)
            .ok()
            .filter(|kept| kept.descriptor.digest == entry.descriptor.digest);
        entries.push(kept.unwrap_or(entry));
    }
    entries.iter().try_for_each(|entry| draft.save(entry))?;
    session
        .console
        .line(format!("Created manifest list {}", draft.name))
}

fn annotate(session: &Session, args: &AnnotateArgs) -> Result<()> {
    let draft = Draft::of(session, &args.list)?;
    let mut entry = draft.entry(&args.image)?;
    let platform = entry.descriptor.platform.get_or_insert_default();
    for (field, given) in [
        (&mut platform.architecture, &args.arch),
        (&mut platform.os, &args.os),
        (&mut platform.os_version, &args.os_version),
        (&mut platform.variant, &args.variant),
    ] {
        if let Some(given) = given {
            field.clone_from(given);
        }
    }
    for feature in &args.os_features {
        if !platform.os_features.contains(feature) {
            platform.os_features.push(feature.clone());
        }
    }
    draft.save(&entry)
}

async fn inspect(session: &Session, args: &InspectArgs) -> Result<String> {
    let one = |entry: &RemoteManifest| {
        if args.verbose {
            in_full(entry)
        } else {
            Ok(content(entry)?.to_string())
        }
    };
    let entries = match (Draft::of(session, &args.name), &args.image) {
        (draft, Some(image)) => return one(&draft?.entry(image)?),
        (Ok(draft), None) if draft.exists() => draft.entries()?,
        _ => {
            let found = fetch(session, &args.name, args.access).await?;
            if !(args.verbose && is_list(&found)) {
                return one(&found);
            }
            members(session, &found, args.access).await?
        }
    };
    if args.verbose {
        let all = entries.iter().map(in_full).collect::<Result<Vec<_>>>()?;
        return Ok(format!("[{}]", all.join(",")));
    }
    let manifests: Vec<_> = entries.into_iter().map(|entry| entry.descriptor).collect();
    let is_dockers = manifests
        .iter()
        .all(|entry| entry.media_type == DOCKER_MANIFEST);
    let list = List {
        schema_version: 2,
        media_type: if is_dockers { DOCKER_LIST } else { OCI_INDEX }.to_owned(),
        manifests,
    };
    Ok(serde_json::to_string(&list).expect("a list is plain data"))
}

/// Fetches the images of a remote list, with the platforms recorded in the list.
async fn members(
    session: &Session,
    list: &RemoteManifest,
    access: Access,
) -> Result<Vec<RemoteManifest>> {
    let name = list.reference.split('@').next().unwrap_or_default();
    let list: List = serde_json::from_str(content(list)?.get())
        .map_err(|error| Error::Failed(format!("the list {name} cannot be read: {error}")))?;
    let mut members = Vec::new();
    for descriptor in list.manifests {
        // Attestations are listed under this platform and are not images.
        if descriptor
            .platform
            .as_ref()
            .is_none_or(|platform| platform.os != "unknown")
        {
            let member = fetch(session, &format!("{name}@{}", descriptor.digest), access).await?;
            members.push(RemoteManifest {
                descriptor,
                ..member
            });
        }
    }
    Ok(members)
}

async fn push(session: &mut Session, args: &PushArgs) -> Result<()> {
    let draft = Draft::of(session, &args.list)?;
    let (entries, path) = (
        draft.entries()?,
        object("/distribution", &draft.name, "/manifest")?,
    );
    session.use_registry_auth(&args.list, true)?;
    let pushed: Descriptor = session
        .client
        .post_json(&path, &args.access.query(), Some(&entries))
        .await?;
    session.console.line(pushed.digest)?;
    if args.purge { draft.remove() } else { Ok(()) }
}
