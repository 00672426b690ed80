//! Creates an image with one new layer: on top of a parent for `commit`, and from scratch for `import`.

use std::io::Read;

use serde_json::{Map, Value, json};

use crate::ImageConfig;
use crate::catalog::{Images, Inner, Naming, Origin};
use crate::digest::Digest;
use crate::document;
use crate::error::{FormatError, ImportError, LookupError};
use crate::holds::{Held, Hold};
use crate::layers::{self, MAX_LAYERS, StagedLayer};
use crate::pull::platform::Wanted;
use crate::record::ImageId;
use crate::reference::Reference;
use crate::store::{ReceivedBlob, Store};
use crate::tee::{Tee, TeeError};
use crate::timestamp;

/// The configuration fields that a child inherits from its parent.
const INHERITED: [&str; 5] = ["architecture", "variant", "os", "os.version", "history"];

/// The metadata of a new image.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    /// The image below the new layer.
    pub parent: Option<ImageId>,
    /// How its containers run.
    pub config: ImageConfig,
    /// The image's author.
    pub author: String,
    /// The commit message.
    pub comment: String,
    /// The command that created the layer, for the history.
    pub created_by: String,
    /// The image's name. An empty name counts as none.
    pub reference: Option<String>,
    /// The ID of the container that is committed, if any.
    pub container: String,
    /// The name by which that container refers to its image.
    pub container_image: String,
}

impl Commit {
    /// Validates the name, so that callers can fail before producing an expensive layer.
    pub fn check(&self) -> Result<(), ImportError> {
        self.name().map(drop)
    }

    fn name(&self) -> Result<Option<Reference>, ImportError> {
        let name = self.reference.as_deref().filter(|text| !text.is_empty());
        let name = name.map(Reference::parse_normalized).transpose()?;
        if name.as_ref().is_some_and(|name| name.digest().is_some()) {
            return Err(ImportError::DigestReference);
        }
        Ok(name.map(Reference::or_latest))
    }
}

impl Images {
    /// Creates an image from the parent's layers and `tar`, which has OCI whiteouts and may be compressed. On error,
    /// nothing is changed. Blocks.
    pub fn commit(&self, mut tar: impl Read, commit: Commit) -> Result<ImageId, ImportError> {
        make(&self.inner, &mut tar, &commit, &Wanted::host())
    }
}

/// `platform` applies only to an image without a parent.
pub(crate) fn make(
    inner: &Inner,
    tar: &mut dyn Read,
    commit: &Commit,
    platform: &Wanted,
) -> Result<ImageId, ImportError> {
    let store = &inner.store;
    let name = commit.name()?;
    let base = match &commit.parent {
        Some(parent) => Base::of(inner, parent)?,
        None => Base::empty(platform),
    };
    let (staged, blob) = receive(store, tar, base.top.clone())?;
    let document = base.describe(&staged.layer.diff_id, commit);
    let chain_id = staged.layer.chain_id.clone();
    let staged = vec![staged];
    layers::complete(store, &staged).map_err(|invalid| invalid.source)?;
    let id = ImageId(Digest::of(&document));
    // Hold these from before they are moved into place until the image is recorded.
    let _hold = inner.holds.take([
        Held::Layer(chain_id.clone()),
        Held::Blob(blob.digest.clone()),
        Held::Blob(id.0.clone()),
    ]);
    store.write_document(&document)?;
    // An equal layer that already exists has its own blob.
    if store.whole_layer(&chain_id).is_err() {
        blob.adopt(store)?;
    }
    store.sync()?;
    layers::publish(store, staged)?;
    let naming = Naming {
        id: id.clone(),
        manifests: Vec::new(),
        names: name.into_iter().collect(),
    };
    inner.record(&[naming], Origin::Local(commit.parent.as_ref()))?;
    Ok(id)
}

/// Stores and unpacks the layer in one pass.
fn receive(
    store: &Store,
    tar: &mut dyn Read,
    below: Option<Digest>,
) -> Result<(StagedLayer, ReceivedBlob), ImportError> {
    let failed = |error| match error {
        TeeError::Source(error) => ImportError::Corrupt(error.to_string()),
        TeeError::Store(error) => ImportError::Store(error),
    };
    let mut tee = Tee::new(tar, store.new_blob()?);
    let unpacked = layers::unpack_blob(store, &mut tee);
    tee.check().map_err(failed)?;
    let unpacked = unpacked?;
    let blob = tee.drain().map_err(failed)?.finish()?;
    if blob.size == 0 {
        return Err(ImportError::Corrupt("nothing was sent".to_owned()));
    }
    let staged = layers::stage_above(unpacked, (blob.digest.clone(), blob.size), below)?;
    Ok((staged, blob))
}

/// The base of the new layer.
struct Base {
    /// Fields of the configuration: see [`INHERITED`].
    fields: Map<String, Value>,
    diff_ids: Vec<Digest>,
    /// The chain ID of the topmost layer.
    top: Option<Digest>,
    _hold: Option<Hold>,
}

impl Base {
    fn empty(platform: &Wanted) -> Self {
        let fields = platform
            .fields()
            .map(|(key, value)| (key.to_owned(), value.into()));
        Self {
            fields: fields.collect(),
            diff_ids: Vec::new(),
            top: None,
            _hold: None,
        }
    }

    fn of(inner: &Inner, parent: &ImageId) -> Result<Self, ImportError> {
        let hold = inner.holds.take(inner.needs_of(parent));
        let (diff_ids, top) = match inner.state().get(parent) {
            Some(known) => (known.record.layers.clone(), known.chain.last().cloned()),
            None => return Err(LookupError::NotFound(parent.to_string()).into()),
        };
        if diff_ids.len() >= MAX_LAYERS {
            return Err(FormatError::TooManyLayers(diff_ids.len() + 1).into());
        }
        let bytes = inner.store.read_document(&parent.0)?;
        let mut fields: Map<String, Value> = document::parse("the parent's configuration", &bytes)?;
        fields.retain(|key, _| INHERITED.contains(&key.as_str()));
        Ok(Self {
            fields,
            diff_ids,
            top,
            _hold: Some(hold),
        })
    }

    /// The new image's configuration document.
    fn describe(&self, diff_id: &Digest, commit: &Commit) -> Vec<u8> {
        let created = timestamp::format(timestamp::now());
        let mut document = Value::Object(self.fields.clone());
        let mut step = json!({});
        for (key, text) in [
            ("created", &created),
            ("author", &commit.author),
            ("comment", &commit.comment),
        ] {
            if !text.is_empty() {
                document[key] = json!(text);
                step[key] = json!(text);
            }
        }
        if !commit.created_by.is_empty() {
            step["created_by"] = json!(commit.created_by);
        }
        if !commit.container.is_empty() {
            document["container"] = json!(commit.container);
            // Docker stores the container's whole configuration, which would keep variables that the commit replaces.
            document["container_config"] = json!({ "Image": commit.container_image });
        }
        let mut history = match document["history"].take() {
            Value::Array(steps) if !steps.is_empty() => steps,
            // Steps and layers are matched by their order.
            _ => vec![json!({}); self.diff_ids.len()],
        };
        history.push(step);
        let diff_ids: Vec<&Digest> = self.diff_ids.iter().chain([diff_id]).collect();
        document["history"] = history.into();
        document["config"] = json!(commit.config);
        document["rootfs"] = json!({ "type": "layers", "diff_ids": diff_ids });
        document.to_string().into_bytes()
    }
}
