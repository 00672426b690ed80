//! Responses to waiting for containers and pruning them.

crate::macros::go_json! {
    /// The response to `POST /containers/{id}/wait`.
    pub struct WaitResponse {
        error: Option<WaitError> = "Error" omitempty,
        status_code: i64 = "StatusCode",
    }

    /// The reason why a wait failed.
    pub struct WaitError {
        message: String = "Message" omitempty,
    }

    /// The response to `POST /containers/prune`.
    pub struct ContainerPruneResponse {
        containers_deleted: Option<Vec<String>> = "ContainersDeleted",
        /// Bytes.
        space_reclaimed: u64 = "SpaceReclaimed",
    }
}
