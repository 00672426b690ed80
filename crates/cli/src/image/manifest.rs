//! `manifest`: one name in a registry for the images of several platforms.

use super::drafts::{DOCKER_MANIFEST, Draft, content, in_full};
use crate::error::{Error, Result};
use crate::inspect::indent_json;
use crate::session::{Session, object};
use api_types::image::{Descriptor, RemoteManifest};
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};

const DOCKER_LIST: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// The verbs of manifests.
#[derive(Debug, Clone, Subcommand)]
pub enum ManifestCommand {
    /// Begin a list of images that are in a registry
    Create(CreateArgs),
    /// Say what platform an image of a list is for
    Annotate(AnnotateArgs),
    /// Show a manifest or a list
    Inspect(InspectArgs),
    /// Send a list to its registry
    Push(PushArgs),
    /// Forget lists here; registries keep theirs
    Rm {
        /// The lists
        #[arg(required = true, value_name = "LIST")]
        lists: Vec<String>,
    },
}

/// Flags of `manifest create`.
#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// The list's name
    list: String,
    /// Its images
    #[arg(required = true, value_name = "MANIFEST")]
    images: Vec<String>,
    /// Add to a list that was begun already
    #[arg(short, long)]
    amend: bool,
    #[command(flatten)]
    access: Access,
}

/// Flags of `manifest annotate`.
#[derive(Debug, Clone, Args)]
pub struct AnnotateArgs {
    /// The list
    list: String,
    /// One of its images
    #[arg(value_name = "MANIFEST")]
    image: String,
    /// Its architecture, such as arm64
    #[arg(long)]
    arch: Option<String>,
    /// Its operating system
    #[arg(long)]
    os: Option<String>,
    /// What it needs of the operating system
    #[arg(long, value_delimiter = ',', value_name = "FEATURE")]
    os_features: Vec<String>,
    /// The version of its operating system
    #[arg(long, value_name = "VERSION")]
    os_version: Option<String>,
    /// The variant of its architecture, such as v7
    #[arg(long)]
    variant: Option<String>,
}

/// Flags of `manifest inspect`.
#[derive(Debug, Clone, Args)]
pub struct InspectArgs {
    /// A list that was begun here, or a name in a registry
    name: String,
    /// Only this image of a list that was begun here
    #[arg(value_name = "MANIFEST")]
    image: Option<String>,
    /// With digests, platforms, and the layers of each image of a list
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    access: Access,
}

/// Flags of `manifest push`.
#[derive(Debug, Clone, Args)]
pub struct PushArgs {
    /// The list
    list: String,
    /// Forget it here afterwards
    #[arg(short, long)]
    purge: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Debug, Clone, Copy, Args)]
struct Access {
    /// Allow plain HTTP and unknown certificates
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

/// Does one of them.
pub async fn manifest(session: &mut Session, command: &ManifestCommand) -> Result<()> {
    match command {
        ManifestCommand::Create(args) => create(session, args).await,
        ManifestCommand::Annotate(args) => annotate(session, args),
        ManifestCommand::Inspect(args) => {
            let json = inspect(session, args).await?;
            session.console.line(indent_json(&json).trim_end())
        }
        ManifestCommand::Push(args) => push(session, args).await,
        ManifestCommand::Rm { lists } => lists
            .iter()
            .try_for_each(|list| Draft::of(session, list)?.remove()),
    }
}

async fn fetch(session: &Session, name: &str, access: Access) -> Result<RemoteManifest> {
    // Also when there are none: those for the name before may be another registry's.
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

/// The images of a list in a registry, with the platforms that the list gives them.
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
        // Attestations stand in lists under this platform, and are no images.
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
