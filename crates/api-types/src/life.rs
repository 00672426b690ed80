//! Answers about the end of containers.

crate::macros::go_json! {
    /// The answer of `POST /containers/{id}/wait`.
    pub struct WaitResponse {
        error: Option<WaitError> = "Error" omitempty,
        status_code: i64 = "StatusCode",
    }

    /// Why what was waited for does not come.
    pub struct WaitError {
        message: String = "Message" omitempty,
    }

    /// The answer of `POST /containers/prune`.
    pub struct ContainerPruneResponse {
        containers_deleted: Option<Vec<String>> = "ContainersDeleted",
        /// Bytes.
        space_reclaimed: u64 = "SpaceReclaimed",
    }
}
