//! Execs: additional processes in a running container.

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

    /// The response to `POST /containers/{id}/exec`.
    pub struct ExecCreateResponse {
        id: String = "Id",
    }

    /// Body of `POST /exec/{id}/start`.
    pub struct ExecStartRequest {
        detach: bool = "Detach",
        /// Whether the output is raw, without frames.
        tty: bool = "Tty",
        /// Height and width.
        console_size: Option<Vec<u32>> = "ConsoleSize" omitempty,
    }

    /// The response to `GET /exec/{id}/json`.
    pub struct ExecInspect {
        id: String = "ID",
        running: bool = "Running",
        /// `null` until the process has exited.
        exit_code: Option<i64> = "ExitCode",
        process_config: ExecProcess = "ProcessConfig",
        open_stdin: bool = "OpenStdin",
        open_stderr: bool = "OpenStderr",
        open_stdout: bool = "OpenStdout",
        can_remove: bool = "CanRemove",
        container_id: String = "ContainerID",
        /// The bytes of the key sequence, in base64.
        detach_keys: String = "DetachKeys",
        pid: i64 = "Pid",
    }

    /// The process that an exec runs.
    pub struct ExecProcess {
        tty: bool = "tty",
        entrypoint: String = "entrypoint",
        arguments: Vec<String> = "arguments",
        privileged: bool = "privileged",
        user: String = "user" omitempty,
    }
}
