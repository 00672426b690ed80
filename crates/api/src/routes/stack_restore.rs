//! `/stacks/{name}/restore`: begins, shows and undoes a restore, which the leader [carries out](crate::restores).

use super::{copies, stacks};
use crate::body::{Body, json, read_json};
use crate::convert::timestamp;
use crate::restores::record;
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::stack_restore as sent;
use http::{Response, StatusCode};
use model::control::{Found, Query, Selector};
use model::stack::{RestoredVolume, Stack, StackAction, StackRestore};
use model::validate::is_volume_name;
use model::volume::moves::retired_name;
use model::{Feature, Timestamp};

/// The hexadecimal digits of a backup's full ID.
const ID_DIGITS: usize = 64;

fn is_full_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit())
}

fn conflict(text: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, text)
}

fn shown(stack: &str, restore: &StackRestore) -> Response<Body> {
    let volume = |it: &RestoredVolume| sent::StackRestoreVolume {
        name: it.name.clone(),
        bytes: it.bytes,
        total: it.total,
        is_copied: it.is_copied,
        is_switched: it.is_switched,
        retired: it.retired.clone(),
    };
    json(&sent::StackRestore {
        stack: stack.into(),
        number: restore.number,
        user: restore.user.clone(),
        at: restore.at.map(timestamp),
        phase: restore.phase.name().into(),
        since: timestamp(restore.since),
        obstacle: restore.obstacle.clone(),
        is_cancelled: restore.is_cancelled,
        may_be_mixed: restore.may_be_mixed(),
        warnings: restore.warnings.clone(),
        volumes: restore.volumes.iter().map(volume).collect(),
        stopped: restore.stopped.clone(),
    })
}

fn last<'a>(stack: &'a Stack, name: &str) -> Result<&'a StackRestore, ApiError> {
    (stack.restore.as_deref())
        .ok_or_else(|| ApiError::not_found(format!("stack {name} has had no restore")))
}

/// Route `stack.inspect_restore`: Returns the open or the last restore of a stack.
/// - Response 200 (`stack_restore::StackRestore`)
pub(crate) async fn inspect(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    Ok(shown(
        name,
        last(&stacks::find(&call.api, name).await?.0, name)?,
    ))
}

fn planned(
    api: &Api,
    stack: &Stack,
    found: &Found,
    request: sent::StackRestoreRequest,
    is_forced: bool,
) -> Result<StackRestore, ApiError> {
    let mut volumes = Vec::new();
    for (name, source) in request.backups {
        if !is_full_id(&source) {
            return Err(ApiError::bad_request("name each backup by its full ID"));
        }
        let claim = copies::claim_of(found, &name);
        let claim = claim.ok_or_else(|| {
            conflict(format!(
                "volume {name:?} has no claim: restore it with 'starling volume backup restore'"
            ))
        })?;
        // A repeated copy replaces this volume, so no other may ever have its name.
        let copy = format!(
            "{}{:.8}-{:.8}",
            retired_name(&name, ""),
            source,
            copies::new_mark(api).as_str()
        );
        volumes.push(RestoredVolume {
            is_forced,
            ..RestoredVolume::new(name, source, copy, &claim.node)
        });
    }
    if volumes.is_empty() {
        return Err(ApiError::bad_request("name at least one volume in Backups"));
    }
    Ok(following(
        stack,
        Timestamp(request.at.unix_nanos()),
        volumes,
    ))
}

/// The restore that follows the stack's last one.
fn following(stack: &Stack, at: Timestamp, volumes: Vec<RestoredVolume>) -> StackRestore {
    let (number, step) = (stack.restore.as_ref()).map_or((0, 0), |it| (it.number, it.step));
    StackRestore {
        number: number + 1,
        step,
        at: Some(at),
        volumes,
        ..StackRestore::default()
    }
}

fn undone(last: &StackRestore, found: &Found, force: bool) -> Result<StackRestore, ApiError> {
    if last.is_open() {
        // A user who repeats the command wants the undo to go on.
        return Ok(StackRestore {
            is_cancelled: last.at.is_some() || force,
            ..last.clone()
        });
    }
    leader::restores::undo(last, found).map_err(conflict)
}

/// Route `stack.restore`: Begins a restore of volumes from backups. The swarm stops their services, and switches all or none.
/// - Query `undo` (`bool`): Gives the volumes the data that the last restore has replaced, and ends it if it is open. This
///   needs no body.
/// - Query `force` (`bool`): Confirms that a lost host of the volumes is off, and restores them on another. With `undo`, gives
///   up an open undo. Its services start, whichever data their volumes have.
/// - Query `dryRun` (`bool`): Only checks the request.
/// - Body (`stack_restore::StackRestoreRequest`)
/// - Response 200 (`stack_restore::StackRestore`)
pub(crate) async fn begin(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (api, is_dry_run) = (&call.api, call.query.boolean("dryRun")?);
    if name.len() > model::validate::MAX_NAME_LEN {
        return Err(ApiError::bad_request(
            "that is too long for the name of a stack",
        ));
    }
    let (stack, found) = (
        stacks::find(api, name).await?.0,
        api.swarm.query(Query::Claims).await?,
    );
    let force = call.query.boolean("force")?;
    let mut next = match call.query.boolean("undo")? {
        true => undone(last(&stack, name)?, &found, force)?,
        false if stack.open_restore().is_some() => {
            return Err(conflict(format!(
                "stack {name} is being restored: wait for that with --wait, or end it with --undo"
            )));
        }
        false => planned(
            api,
            &stack,
            &found,
            read_json(&call.headers, call.body).await?,
            force,
        )?,
    };
    if stack.open_restore() == Some(&next) {
        return Ok(shown(name, &next));
    }
    if is_dry_run {
        let step = next.step + 1;
        let action = StackAction::Restore(Box::new(StackRestore {
            step,
            ..next.clone()
        }));
        super::services::planned(api, stacks::write(name, stack.number(), action)).await?;
    } else {
        record(api, name, stack.number(), &mut next).await?;
    }
    Ok(shown(name, &next))
}

/// Route `volume.switch`: Begins a restore that stops the services of a claimed volume, gives it an old copy, and starts them.
/// The swarm carries it out, and `/stacks/{name}/restore` of the answer's stack shows it.
/// - Query `copy` (`Required<String>`): The name of the copy on its node.
/// - Query `node` (`Required<String>`): That node.
/// - Query `backup` (`String`): The full ID of the backup that the copy was restored from.
/// - Response 200 (`stack_restore::StackRestore`)
/// - Response 501 (`ErrorResponse`): A manager is too old for it, or is held.
pub(crate) async fn switch(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let (api, copy, backup) = (&call.api, call.query.get("copy"), call.query.get("backup"));
    if !is_volume_name(volume)
        || !is_volume_name(copy)
        || !(backup.is_empty() || is_full_id(backup))
    {
        return Err(ApiError::bad_request(
            "name a volume, its old copy, and a backup only by its full ID",
        ));
    }
    let nodes = api.swarm.query(Query::Nodes(Selector::All)).await?.nodes;
    let needed = Feature::ChosenCopies.since().features();
    if (nodes.iter()).any(|it| it.node.manager.is_some() && !it.node.features().has_all(needed)) {
        let text = format!("{} needs newer managers", Feature::ChosenCopies.name());
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    let node = super::nodes::find(api, call.query.get("node")).await?.node;
    let found = api.swarm.query(Query::Claims).await?;
    let claim = copies::claim_of(&found, volume);
    let claim =
        claim.ok_or_else(|| ApiError::not_found(format!("volume {volume} has no claim")))?;
    let chosen = RestoredVolume {
        to: node.id.clone(),
        is_copied: true,
        is_chosen: true,
        ..RestoredVolume::new(volume.into(), backup.into(), copy.into(), &claim.node)
    };
    let name = StackRestore::owner_for(volume);
    let stack = stacks::find(api, &name).await?.0;
    let mut next = following(&stack, Timestamp(api.host.now()), vec![chosen]);
    record(api, &name, stack.number(), &mut next).await?;
    Ok(shown(&name, &next))
}
