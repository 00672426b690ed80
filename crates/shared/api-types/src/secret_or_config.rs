//! Secrets and configs.

use crate::macros::go_json;
use crate::{Driver, StringMap, Timestamp, Version};

go_json! {
    /// A secret, as returned by `GET /secrets/{id}`.
    pub struct Secret {
        id: String = "ID",
        version: Version = "Version",
        created_at: Timestamp = "CreatedAt",
        updated_at: Timestamp = "UpdatedAt",
        spec: SecretSpec = "Spec",
    }

    /// The spec of a secret; the body of `POST /secrets/create` and `POST /secrets/{id}/update`.
    pub struct SecretSpec {
        name: String = "Name" omitempty,
        labels: StringMap = "Labels",
        /// Base64, only in requests.
        data: String = "Data" omitempty,
        driver: Option<Driver> = "Driver" omitempty,
        templating: Option<Driver> = "Templating" omitempty,
    }

    /// A config, as returned by `GET /configs/{id}`.
    pub struct Config {
        id: String = "ID",
        version: Version = "Version",
        created_at: Timestamp = "CreatedAt",
        updated_at: Timestamp = "UpdatedAt",
        spec: ConfigSpec = "Spec",
    }

    /// The spec of a config; the body of `POST /configs/create` and `POST /configs/{id}/update`.
    pub struct ConfigSpec {
        name: String = "Name" omitempty,
        labels: StringMap = "Labels",
        /// Base64.
        data: String = "Data" omitempty,
        templating: Option<Driver> = "Templating" omitempty,
    }
}
