//! Secrets and configs.

use super::Wire;
use super::rules::Required;
use crate::DecodeError;
use crate::pb::objects as pb;
use model::secret_or_config::SecretOrConfigData;
use model::{SecretOrConfig, SecretOrConfigSpec};
use prost::bytes::Bytes;

messages! {
    SecretOrConfig = pb::SecretOrConfig {
        id,
        spec: Required("the spec of a secret or config"),
        kind,
        meta: Required("the metadata of a secret or config"),
    }
    SecretOrConfigSpec = pb::SecretOrConfigSpec { name, labels, data, driver, templating }
}

impl Wire<Bytes> for SecretOrConfigData {
    fn to_wire(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }
    fn from_wire(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(SecretOrConfigData(bytes[..].into()))
    }
}
