//! `/containers/{id}/exec` and `/exec/{id}`.

use crate::ApiError;
use crate::body::{self, Body};
use crate::hijack::Hijack;
use crate::router::Call;
use api_types::exec::{
    ExecCreateRequest, ExecCreateResponse, ExecInspect, ExecProcess, ExecStartRequest,
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use engine::streams::{ExecConfig, ExecPhase, ExecView, Relay, StreamError, TerminalSize, Wanted};
use http::{Response, StatusCode};
use notation::keys::DetachKeys;

pub(crate) async fn create(call: Call, container: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let request: ExecCreateRequest = body::read_json(&call.headers, call.body).await?;
    if request.privileged {
        call.peer.admit_privileges()?;
    }
    let config = ExecConfig {
        args: request.cmd,
        env: request.env,
        working_dir: request.working_dir,
        user: request.user,
        privileged: request.privileged,
        tty: request.tty,
        size: console_size(request.console_size.as_deref())?.unwrap_or_default(),
        wanted: Wanted {
            stdin: request.attach_stdin,
            stdout: request.attach_stdout,
            stderr: request.attach_stderr,
        },
        detach_keys: request.detach_keys,
    };
    engine.finish_starting(container).await;
    let id = engine.create_exec(container, config)?;
    Ok(body::json_with(
        StatusCode::CREATED,
        &ExecCreateResponse { id },
    ))
}

/// Route `exec.start`: A second request reconnects to the exec, and returns the last 64 KiB of undelivered output.
/// - Query `hangup` (`bool`): The process gets SIGHUP when this connection ends.
/// - Response 200 (`*/*`): The output, as in Docker.
pub(crate) async fn start(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let hijack = Hijack::of(&mut call);
    let request = body::read_json_if_any(&call.headers, call.body).await?;
    let request: ExecStartRequest = request.unwrap_or_default();
    let size = console_size(request.console_size.as_deref())?;
    if request.detach {
        engine.start_exec(id, true, size).await?;
        return Ok(body::empty(StatusCode::OK));
    }
    let (hijack, hangs_up) = (hijack?, call.query.boolean("hangup")?);
    let mut relay = match engine.start_exec(id, false, size).await {
        // Clients print the stream's content and then request the exit code.
        Err(StreamError::Started(text) | StreamError::NotExecuted(text)) => {
            Relay::with_message(&text)
        }
        other => other?,
    };
    if hangs_up {
        engine.hang_up_with(id, &mut relay);
    }
    Ok(hijack.answer(relay, request.tty))
}

pub(crate) async fn resize(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let size = super::attach::size(&call.query)?;
    call.engine()?.resize_exec(id, size).await?;
    Ok(body::empty(StatusCode::OK))
}

pub(crate) fn inspect(call: &Call, id: &str) -> Result<Response<Body>, ApiError> {
    let ExecView {
        container,
        config,
        phase,
    } = call.engine()?.inspect_exec(id)?;
    let (running, pid, exit_code) = match phase {
        ExecPhase::Created => (false, 0, None),
        ExecPhase::Starting => (true, 0, None),
        ExecPhase::Running { pid } => (true, pid, None),
        ExecPhase::Ended { pid, exit_code } => (false, pid, Some(exit_code.into())),
    };
    let detach_keys = match DetachKeys::parse(&config.detach_keys) {
        Ok(keys) if !config.detach_keys.is_empty() => BASE64_STANDARD.encode(keys.bytes()),
        _ => String::new(),
    };
    let mut args = config.args.into_iter();
    Ok(body::json(&ExecInspect {
        id: id.into(),
        running,
        exit_code,
        process_config: ExecProcess {
            tty: config.tty,
            entrypoint: args.next().unwrap_or_default(),
            arguments: args.collect(),
            privileged: config.privileged,
            user: config.user,
        },
        open_stdin: config.wanted.stdin,
        open_stderr: config.wanted.stderr,
        open_stdout: config.wanted.stdout,
        can_remove: false,
        container_id: container,
        detach_keys,
        pid: pid.into(),
    }))
}

fn console_size(given: Option<&[u32]>) -> Result<Option<TerminalSize>, ApiError> {
    let wrong =
        || ApiError::bad_request("invalid ConsoleSize: give [height, width], each from 0 to 65535");
    let side = |side: &u32| u16::try_from(*side).map_err(|_| wrong());
    match given {
        None | Some([] | [0, 0]) => Ok(None),
        Some([height, width]) => Ok(Some(TerminalSize {
            height: side(height)?,
            width: side(width)?,
        })),
        Some(_) => Err(wrong()),
    }
}
