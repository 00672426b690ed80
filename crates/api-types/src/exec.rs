//! Programs that run in a container beside its own.

use crate::macros::go_json;

go_json! {
    /// Body of `POST /containers/{id}/exec`.
    pub struct ExecCreateRequest {
        user: String = "User",
        privileged: bool = "Privileged",
        tty: bool = "Tty",
        /// Height and width.
        console_size: Option<Vec<u32>> = "ConsoleSize" omitempty,
        attach_stdin: bool = "AttachStdin",
        attach_stderr: bool = "AttachStderr",
        attach_stdout: bool = "AttachStdout",
        detach_keys: String = "DetachKeys",
        env: Vec<String> = "Env",
        working_dir: String = "WorkingDir",
        cmd: Vec<String> = "Cmd",
    }

    /// Answer to `POST /containers/{id}/exec`.
    pub struct ExecCreateResponse {
        id: String = "Id",
    }

    /// Body of `POST /exec/{id}/start`.
    pub struct ExecStartRequest {
        detach: bool = "Detach",
        /// The output comes as it is, without frames.
        tty: bool = "Tty",
        /// Height and width.
        console_size: Option<Vec<u32>> = "ConsoleSize" omitempty,
    }

    /// Answer to `GET /exec/{id}/json`.
    pub struct ExecInspect {
        id: String = "ID",
        running: bool = "Running",
        /// `null` until it has ended.
        exit_code: Option<i64> = "ExitCode",
        process_config: ExecProcess = "ProcessConfig",
        open_stdin: bool = "OpenStdin",
        open_stderr: bool = "OpenStderr",
        open_stdout: bool = "OpenStdout",
        can_remove: bool = "CanRemove",
        container_id: String = "ContainerID",
        /// Their bytes, in base64.
        detach_keys: String = "DetachKeys",
        pid: i64 = "Pid",
    }

    /// What an exec runs.
    pub struct ExecProcess {
        tty: bool = "tty",
        entrypoint: String = "entrypoint",
        arguments: Vec<String> = "arguments",
        privileged: bool = "privileged",
        user: String = "user" omitempty,
    }
}
