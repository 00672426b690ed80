//! Every route of the API. The first route that matches a request handles it.

use super::route::{Access, Action, Resource, Route};
use crate::routes::backup;
use crate::routes::copies;
use crate::routes::managers;
use crate::routes::moves;
use crate::routes::reinstate;
use crate::routes::users;
use crate::routes::volume_backups::{self, files, keep, maintain, path, read, restore};
use crate::routes::{addresses, problems, providers, routing};
use crate::routes::{
    attach, audit, claims, commit, container_files, container_logs, container_usage, containers,
    disk_usage, doctor, events, exec, failover, images, life, login, logs, missing,
    network_endpoints, networks, node_engine, nodes, secrets_and_configs, service_actions,
    service_update, services, swarm, swarm_images, system, tasks, volume_archives, volumes,
};
use crate::routes::{hosts, notify, one_off, port_forward, reboots, refusals, what_if};
use crate::routes::{
    stack_copy, stack_deploy, stack_list, stack_protection, stack_restore, stack_variables, stacks,
};
use crate::{body, build};
use http::StatusCode;
use model::SecretOrConfigKind::{Config, Secret};
use model::backup::BackupChange::{RemoveSchedule, RunNow, Saved};
use model::volume::backup::VolumeBackupChange::{Cancel, Request, RequestCheck};

macro_rules! routes {
    ($($method:ident $path:literal $name:literal $action:ident $resource:ident $access:ident
        |$call:ident $(, $parameter:ident)?| $handler:expr;)*) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            name: $name,
            action: Action::$action,
            resource: Resource::$resource,
            access: Access::$access,
            handler: |$call, _parameter| Box::pin(async move {
                $(let $parameter = _parameter.as_str();)?
                $handler
            }),
        }),*]
    };
}

/// Each route has a method, a path, a name, an action, a resource, the callers that may use it, and a handler.
pub(super) static ROUTES: &[Route] = routes! {
    ANY     "/nodes/{id}/engine/{path..}" "node.forward"   Forward Node   Client |call| node_engine::forward(call).await;
    OPTIONS "/{path..}"                   "system.options" Read    System Tunnel |_call| Ok(body::empty(StatusCode::OK));

    GET  "/_ping"     "system.ping"       Read System   Tunnel |call| managers::ping(call).await;
    HEAD "/_ping"     "system.ping_head"  Read System   Tunnel |call| Ok(system::ping(&call, true));
    GET  "/version"   "system.version"    Read System   Client |call| Ok(system::version(&call));
    GET  "/info"      "system.info"       Read System   Client |call| system::info(call).await;
    GET  "/events"    "system.events"     Read System   Client |call| events::stream(call).await;
    GET  "/audit"     "system.audit"      Read System   Client |call| audit::list(call).await;
    GET  "/system/df" "system.disk_usage" Read System   Client |call| disk_usage::measure(call).await;
    POST "/hold/end"  "system.end_hold"   Write System  Tunnel |call| swarm::end_hold(call).await;
    POST "/auth"      "registry.login"    Read Registry Client |call| login::login(call).await;
    // There are no plugins, and none can be installed.
    GET  "/plugins"   "plugin.list"       Read Plugin   Client |_call| Ok(body::json(&[(); 0]));

    GET    "/containers/json"             "container.list"      Read   Container Client |call| containers::list(call).await;
    POST   "/containers/create"           "container.create"    Write  Container Client |call| containers::create(call).await;
    POST   "/containers/prune"            "container.prune"     Write  Container Client |call| life::prune(call).await;
    GET    "/containers/{id..}/json"      "container.inspect"   Read   Container Tunnel
        |call, id| containers::inspect(call, id).await;
    GET    "/containers/{id..}/logs"      "container.logs"      Read   Container Client
        |call, id| container_logs::read(call, id).await;
    GET    "/containers/{id..}/top"       "container.top"       Read   Container Tunnel
        |call, id| container_usage::top(call, id).await;
    GET    "/containers/{id..}/stats"     "container.stats"     Read   Container Tunnel
        |call, id| container_usage::stats(call, id).await;
    GET    "/containers/{id..}/changes"   "container.diff"      Read   Container Tunnel
        |call, id| container_files::changes(call, id).await;
    GET    "/containers/{id..}/export"    "container.export"    Read   Container Client
        |call, id| container_files::export(call, id).await;
    HEAD   "/containers/{id..}/archive"   "container.stat"      Read   Container Tunnel
        |call, id| container_files::stat(call, id).await;
    GET    "/containers/{id..}/archive"   "container.copy_out"  Read   Container Tunnel
        |call, id| container_files::copy_out(call, id).await;
    PUT    "/containers/{id..}/archive"   "container.copy_in"   Write  Container Tunnel
        |call, id| container_files::copy_in(call, id).await;
    POST   "/containers/{id..}/attach"    "container.attach"    Attach Container Tunnel |call, id| Ok(attach::attach(call, id).await);
    GET    "/containers/{id..}/attach/ws" "container.attach_ws" Attach Container Client |call, id| attach::websocket(call, id).await;
    POST   "/containers/{id..}/resize"    "container.resize"    Attach Container Tunnel |call, id| attach::resize(call, id).await;
    POST   "/containers/{id..}/exec"      "container.exec"      Exec   Container Tunnel |call, id| exec::create(call, id).await;
    POST   "/containers/{id..}/forward"   "container.forward"   Exec   Container Tunnel |call, id| port_forward::connect(call, id).await;
    POST   "/containers/{id..}/update"    "container.update"    Write  Container Client |call, id| containers::update(call, id).await;
    POST   "/containers/{id..}/start"     "container.start"     Write  Container Client |call, id| life::start(call, id).await;
    POST   "/containers/{id..}/stop"      "container.stop"      Write  Container Client |call, id| life::stop(call, id).await;
    POST   "/containers/{id..}/restart"   "container.restart"   Write  Container Client |call, id| life::restart(call, id).await;
    POST   "/containers/{id..}/kill"      "container.kill"      Write  Container Client |call, id| life::kill(call, id).await;
    POST   "/containers/{id..}/pause"     "container.pause"     Write  Container Client |call, id| life::pause(call, id).await;
    POST   "/containers/{id..}/unpause"   "container.unpause"   Write  Container Client |call, id| life::unpause(call, id).await;
    POST   "/containers/{id..}/wait"      "container.wait"      Read   Container Tunnel |call, id| life::wait(call, id).await;
    POST   "/containers/{id..}/rename"    "container.rename"    Write  Container Client |call, id| life::rename(call, id).await;
    POST   "/containers/{id..}/take-over" "container.take_over" Write  Container Client |call, id| life::take_over(call, id).await;
    DELETE "/containers/{id}/checkpoints/{name}" "container.remove_checkpoint" Write Container Client
        |call| missing::refuse(call).await;
    DELETE "/containers/{id..}"           "container.remove"    Write  Container Client |call, id| life::remove(call, id).await;

    POST "/exec/{id}/start"  "exec.start"   Exec Exec Tunnel |call, id| exec::start(call, id).await;
    POST "/exec/{id}/resize" "exec.resize"  Exec Exec Tunnel |call, id| exec::resize(call, id).await;
    GET  "/exec/{id}/json"   "exec.inspect" Read Exec Tunnel |call, id| exec::inspect(&call, id);

    GET    "/images/json"             "image.list"      Read  Image Client |call| images::list(call).await;
    POST   "/images/create"           "image.create"    Write Image Client |call| images::create(call).await;
    POST   "/images/prune"            "image.prune"     Write Image Client |call| images::prune(call).await;
    POST   "/images/load"             "image.load"      Write Image Client |call| images::load(call).await;
    GET    "/images/get"              "image.save_many" Read  Image Client
        |call| { let names = call.query.all("names"); images::save(call, names).await };
    GET    "/images/{name..}/json"    "image.inspect"   Read  Image Client |call, name| images::inspect(call, name);
    GET    "/images/{name..}/history" "image.history"   Read  Image Client |call, name| images::history(call, name);
    GET    "/images/{name..}/get"     "image.save"      Read  Image Client
        |call, name| images::save(call, vec![name.to_owned()]).await;
    POST   "/images/{name..}/push"    "image.push"      Write Image Client |call, name| images::push(call, name).await;
    POST   "/images/{name..}/tag"     "image.tag"       Write Image Client |call, name| images::tag(call, name).await;
    DELETE "/images/{name..}"         "image.remove"    Write Image Client |call, name| images::remove(call, name).await;
    POST   "/commit"                  "image.commit"    Write Image Client |call| commit::commit(call).await;

    GET  "/images/search"                  "registry.search"    Read  Registry Client |call| images::search(call).await;
    GET  "/distribution/{name..}/json"     "registry.inspect"   Read  Registry Client
        |call, name| images::distribution(call, name).await;
    GET  "/distribution/{name..}/manifest" "registry.manifest"  Read  Registry Client
        |call, name| images::manifest(call, name).await;
    POST "/distribution/{name..}/manifest" "registry.push_list" Write Registry Client
        |call, name| images::push_list(call, name).await;

    POST "/build"        "build.create"  Write Build Client |call| build::classic::build(call).await;
    POST "/build/cancel" "build.cancel"  Write Build Client |call| build::classic::cancel(&call);
    POST "/build/prune"  "build.prune"   Write Build Client |call| build::cache::prune(call).await;
    POST "/session"      "build.session" Write Build Client |call| build::upgrade::session(call);
    POST "/grpc"         "build.grpc"    Write Build Client |call| build::upgrade::grpc(call);
    POST "/moby.buildkit.v1.Control/Solve"           "build.solve"       Write Build Client |call| build::native::call(call);
    POST "/moby.buildkit.v1.Control/Prune"           "build.prune_cache" Write Build Client |call| build::native::call(call);
    POST "/moby.buildkit.v1.Control/{id}"            "build.control"     Write Build Client |call| build::native::call(call);
    POST "/moby.buildkit.v1.frontend.LLBBridge/{id}" "build.bridge"      Write Build Client |call| build::native::call(call);

    GET    "/volumes"             "volume.list"          Read  Volume Client |call| volumes::list(call).await;
    POST   "/volumes/create"      "volume.create"        Write Volume Client |call| volumes::create(call).await;
    POST   "/volumes/prune"       "volume.prune"         Write Volume Client |call| volumes::prune(call).await;
    GET    "/volumes/{name}/export" "volume.export" Read  Volume Tunnel |call, name| volume_archives::export(call, name).await;
    POST   "/volumes/{name}/import" "volume.import" Write Volume Tunnel |call, name| volume_archives::import(call, name).await;
    POST   "/volumes/{name}/reinstate" "volume.reinstate" Write Volume Tunnel |call, name| reinstate::reinstate(call, name).await;
    POST   "/volumes/{name}/switch" "volume.switch" Write Volume Client |call, name| stack_restore::switch(call, name).await;
    POST   "/volumes/{name}/directory" "volume.import_directory" Write Volume Tunnel |call, name| path::import(call, name).await;
    PUT    "/volumes/{name}/path" "volume.put_path"      Write Volume Tunnel |call, name| path::put(call, name).await;
    GET    "/volumes/{name}"      "volume.inspect"       Read  Volume Client |call, name| volumes::inspect(call, name).await;
    DELETE "/volumes/{name}"      "volume.remove"        Write Volume Tunnel |call, name| volumes::remove(call, name).await;
    POST   "/swarm/claims/{name}/move" "volume.move"        Write Volume Client |call, name| moves::begin(call, name).await;
    DELETE "/swarm/claims/{name}/move" "volume.cancel_move" Write Volume Client |call, name| moves::cancel(call, name).await;
    POST   "/swarm/claims/{name}/failover" "volume.failover" Write Volume Client |call, name| failover::begin(call, name).await;
    POST   "/swarm/claims/{name}" "volume.claim"         Write Volume Client |call, name| copies::claim(call, name).await;
    DELETE "/swarm/claims/{name}" "volume.release_claim" Write Volume Client |call, name| claims::give_up(call, name).await;

    GET    "/volume-backups"                "volume.backups"              Read  Volume Client |call| volume_backups::overview(call).await;
    POST   "/volume-backups/labels"         "volume.check_backup_labels"  Read  Volume Client
        |call| volume_backups::check_labels(call).await;
    POST   "/volume-backups/target"         "volume.set_backup_target"    Write Volume Client
        |call| volume_backups::set_destination(call).await;
    DELETE "/volume-backups/target"         "volume.remove_backup_target" Write Volume Client
        |call| volume_backups::remove_destination(call).await;
    POST   "/volume-backups/{name}/run"     "volume.backup"               Write Volume Client
        |call, name| volume_backups::change(call, Request(name.into())).await;
    DELETE "/volume-backups/{name}/run"     "volume.cancel_backup"        Write Volume Client
        |call, name| volume_backups::change(call, Cancel(name.into())).await;
    POST   "/volume-backups/passphrase"     "volume.change_backup_passphrase" Write Volume Client
        |call| volume_backups::setup::change_passphrase(call).await;
    POST   "/volume-backups/{name}/verify"  "volume.verify_backups"       Write Volume Client
        |call, name| volume_backups::change(call, RequestCheck(name.into())).await;
    POST   "/volume-backups/{name}/hold"    "volume.hold_backups"         Write Volume Client |call, name| keep::hold(call, name, true).await;
    DELETE "/volume-backups/{name}/hold"    "volume.release_backups"      Write Volume Client |call, name| keep::hold(call, name, false).await;
    POST   "/volume-backups/{name}/removal" "volume.remove_backups"       Write Volume Client |call, name| keep::remove(call, name).await;
    GET    "/volume-backups/{name}/files"   "volume.list_backup_files"    Read  Volume Client |call, name| files::list(call, name).await;
    GET    "/volume-backups/{name}/content" "volume.read_backup_file"     Read  Volume Client |call, name| files::content(call, name).await;
    GET    "/volume-backups/{name}/list"    "volume.list_backups"         Read  Volume Client |call, name| read::list(call, name).await;
    POST   "/volume-backups/{name}/check"   "volume.check_backups"        Read  Volume Client
        |call, name| maintain::run(call, name, maintain::Action::Check).await;
    POST   "/volume-backups/{name}/repair"  "volume.repair_backups"       Write Volume Client
        |call, name| maintain::run(call, name, maintain::Action::Repair).await;
    POST   "/volume-backups/{name}/restore" "volume.restore"              Write Volume Client
        |call, name| restore::restore(call, name).await;
    POST   "/volume-backups/{name}/path"    "volume.restore_path"         Write Volume Client |call, name| path::restore(call, name).await;
    POST "/repositories/{name}/list"    "repository.list"    Read  Volume Manager |call| read::list_for_manager(call).await;
    POST "/repositories/{name}/check"   "repository.check"   Read  Volume Manager |call| maintain::for_manager(call, maintain::Action::Check).await;
    POST "/repositories/{name}/repair"  "repository.repair"  Write Volume Manager |call| maintain::for_manager(call, maintain::Action::Repair).await;
    POST "/repositories/{name}/restore" "repository.restore" Write Volume Manager |call, name| restore::for_manager(call, name).await;

    GET    "/networks"                 "network.list"       Read  Network Client |call| networks::list(call).await;
    POST   "/networks/create"          "network.create"     Write Network Client |call| networks::create(call).await;
    POST   "/networks/prune"           "network.prune"      Write Network Client |call| networks::prune(call).await;
    POST   "/networks/{id}/connect"    "network.connect"    Write Network Client
        |call, id| network_endpoints::connect(call, id).await;
    POST   "/networks/{id}/disconnect" "network.disconnect" Write Network Client
        |call, id| network_endpoints::disconnect(call, id).await;
    GET    "/networks/{id}"            "network.inspect"    Read  Network Client |call, id| networks::inspect(call, id).await;
    DELETE "/networks/{id}"            "network.remove"     Write Network Client |call, id| networks::remove(call, id).await;

    GET    "/swarm"               "swarm.inspect"      Read  Swarm Client |call| swarm::inspect(call).await;
    POST   "/swarm/init"          "swarm.init"         Write Swarm Client |call| swarm::init(call).await;
    POST   "/swarm/join"          "swarm.join"         Write Swarm Client |call| swarm::join(call).await;
    POST   "/swarm/address"       "swarm.change_address" Write Swarm Client |call| swarm::change_address(call).await;
    POST   "/swarm/leave"         "swarm.leave"        Write Swarm Client |call| swarm::leave(call).await;
    POST   "/swarm/update"        "swarm.update"       Write Swarm Client |call| swarm::update(call).await;
    POST   "/swarm/backup"              "swarm.backup"          Write Swarm Client |call| backup::create(call).await;
    POST   "/swarm/backup/saved"        "swarm.backup_saved"    Write Swarm Client |call| backup::change(call, Saved).await;
    GET    "/swarm/backup/schedule"     "swarm.backup_schedule" Read  Swarm Client |call| backup::schedule(call).await;
    POST   "/swarm/backup/schedule"     "swarm.schedule_backup" Write Swarm Client |call| backup::set_schedule(call).await;
    DELETE "/swarm/backup/schedule"     "swarm.remove_schedule" Write Swarm Client |call| backup::change(call, RemoveSchedule).await;
    POST   "/swarm/backup/schedule/run" "swarm.run_backup"      Write Swarm Client |call| backup::change(call, RunNow).await;
    POST   "/swarm/backup/setup"        "swarm.set_up_backups"  Write Swarm Client |call| volume_backups::setup::set(call).await;
    GET    "/swarm/backup/states"       "swarm.saved_states"    Read  Swarm Client |call| volume_backups::setup::states(call).await;
    POST   "/swarm/restore"             "swarm.restore"         Write Swarm Client |call| backup::restore(call).await;
    GET    "/swarm/restore"             "swarm.restore_status"  Read  Swarm Client |call| backup::restore_status(call).await;
    GET    "/swarm/doctor"        "swarm.doctor"       Read  Swarm Client |call| doctor::examine(call).await;
    GET    "/swarm/problems"      "swarm.problems"     Read  Swarm Client |call| problems::list(call).await;
    GET    "/swarm/refusals"      "swarm.refusals"     Read  Swarm Client |call| refusals::list(call).await;
    GET    "/swarm/what-if"       "swarm.what_if"      Read  Swarm Client |call| what_if::answer(call).await;
    GET    "/swarm/usage"         "swarm.usage"        Read  Swarm Client |call| hosts::usage(call).await;
    GET    "/swarm/relocations"   "swarm.relocations"  Read  Swarm Client |call| hosts::relocations(call).await;
    GET    "/swarm/balance"       "swarm.balance"      Read  Swarm Client |call| hosts::balance(call).await;
    GET    "/swarm/reboots"        "swarm.reboots"              Read  Swarm Client |call| reboots::status(call).await;
    POST   "/swarm/reboots"        "swarm.reboot"               Write Swarm Client |call| reboots::begin(call).await;
    DELETE "/swarm/reboots"        "swarm.cancel_reboots"       Write Swarm Client |call| reboots::cancel(call).await;
    POST   "/swarm/reboots/window" "swarm.set_reboot_window"    Write Swarm Client |call| reboots::set_window(call).await;
    DELETE "/swarm/reboots/window" "swarm.remove_reboot_window" Write Swarm Client |call| reboots::remove_window(call).await;
    GET    "/swarm/images"        "swarm.images"       Read  Swarm Client |call| swarm_images::list(call).await;
    GET    "/swarm/unlockkey"     "swarm.unlock_key"   Read  Swarm Client |call| swarm::unlock_key(call).await;
    POST   "/swarm/unlock"        "swarm.unlock"       Write Swarm Client |call| swarm::unlock(call).await;
    POST   "/swarm/tokens"        "swarm.create_token" Write Swarm Client |call| swarm::create_token(call).await;
    DELETE "/swarm/tokens/{name}" "swarm.remove_token" Write Swarm Client |call, name| swarm::remove_token(call, name).await;

    GET  "/routes"              "route.list"      Read  Swarm  Client |call| routing::list(call).await;
    GET  "/routes/ca"           "route.ca"        Read  Swarm  Client |call| routing::ca(call).await;
    GET  "/routes/counters"     "route.counters"  Read  Swarm  Client |call| routing::counters::of_swarm(call).await;
    GET  "/routes/logs"         "route.logs"      Read  Swarm  Client |call| routing::logs::of_swarm(call).await;
    POST "/routes/resume"       "route.resume"    Write Swarm  Client |call| routing::resume(call).await;
    POST "/routes/{host}/renew" "route.renew"     Write Swarm  Client |call, host| routing::renew(call, host).await;
    GET  "/router/counters"     "router.counters" Read  System Tunnel |call| Ok(routing::counters::of_node(call).await);
    GET  "/router/logs"         "router.logs"     Read  System Tunnel |call| routing::logs::of_node(call).await;

    GET    "/receivers"             "receiver.list"   Read  Swarm Client |call| notify::list(call).await;
    POST   "/receivers/create"      "receiver.create" Write Swarm Client |call| notify::create(call).await;
    POST   "/receivers/{name}/test" "receiver.test"   Write Swarm Client |call, name| notify::test(call, name).await;
    DELETE "/receivers/{name}"      "receiver.remove" Write Swarm Client |call, name| notify::remove(call, name).await;

    GET    "/addresses"                "address.list"   Read  Swarm Client |call| addresses::list(call).await;
    POST   "/addresses/create"         "address.create" Write Swarm Client |call| addresses::create(call).await;
    POST   "/addresses/{address}/move" "address.move"   Write Swarm Client |call, address| addresses::relocate(call, address).await;
    DELETE "/addresses/{address}"      "address.remove" Write Swarm Client |call, address| addresses::remove(call, address).await;

    GET    "/providers"        "provider.list"   Read  Swarm Client |call| providers::list(call).await;
    POST   "/providers/{name}" "provider.set"    Write Swarm Client |call, name| providers::set(call, name).await;
    POST   "/providers/{name}/test" "provider.test" Write Swarm Client |call, name| providers::test(call, name).await;
    DELETE "/providers/{name}" "provider.remove" Write Swarm Client |call, name| providers::remove(call, name).await;

    GET    "/nodes"             "node.list"    Read  Node Client |call| nodes::list(call).await;
    GET    "/nodes/{id}"        "node.inspect" Read  Node Client |call, id| nodes::inspect(call, id).await;
    POST   "/nodes/{id}/update" "node.update"  Write Node Client |call, id| nodes::update(call, id).await;
    DELETE "/nodes/{id}"        "node.remove"  Write Node Client |call, id| nodes::remove(call, id).await;

    GET    "/whoami"              "user.whoami"  Read  User Client |call| Ok(users::whoami(&call));
    GET    "/users"               "user.list"    Read  User Client |call| users::list(call).await;
    POST   "/users/create"        "user.create"  Write User Client |call| users::create(call).await;
    GET    "/users/{name}"        "user.inspect" Read  User Client |call, name| users::inspect(call, name).await;
    POST   "/users/{name}/update" "user.update"  Write User Client |call, name| users::update(call, name).await;
    POST   "/users/{name}/renew"  "user.renew"   Write User Client |call, name| users::renew(call, name).await;
    DELETE "/users/{name}"        "user.remove"  Write User Client |call, name| users::remove(call, name).await;

    GET    "/services"              "service.list"      Read  Service Client |call| services::list(call).await;
    POST   "/services/create"       "service.create"    Write Service Client |call| services::create(call).await;
    POST   "/services/rebalance"    "service.rebalance" Write Service Client |call| service_actions::rebalance(call).await;
    GET    "/services/{id}"         "service.inspect"   Read  Service Client |call, id| services::inspect(call, id).await;
    DELETE "/services/{id}"         "service.remove"    Write Service Client |call, id| services::remove(call, id).await;
    POST   "/services/{id}/update"  "service.update"    Write Service Client |call, id| service_update::update(call, id).await;
    POST   "/services/{id}/promote" "service.promote"   Write Service Client |call, id| service_actions::promote(call, id).await;
    POST   "/services/{id}/restart" "service.restart"   Write Service Client |call, id| service_actions::restart(call, id).await;
    POST   "/services/{id}/run"     "service.run"       Write Service Client |call, id| one_off::create(call, id).await;
    GET    "/services/{id}/history" "service.history"   Read  Service Client |call, id| service_actions::history(call, id).await;
    GET    "/services/{id}/logs"    "service.logs"      Read  Service Client |call, id| logs::of_service(call, id).await;

    GET    "/stacks"                 "stack.list"     Read  Service Client |call| stack_list::list(call).await;
    GET    "/stacks/{name}/history"  "stack.history"  Read  Service Client |call, name| stacks::history(call, name).await;
    GET    "/stacks/{name}/protection" "stack.protection" Read Service Client |call, name| stack_protection::facts(call, name).await;
    DELETE "/stacks/{name}/history"  "stack.forget"   Write Service Client |call, name| stacks::forget(call, name).await;
    POST   "/stacks/{name}/deploy"   "stack.deploy"   Write Service Client |call, name| stack_deploy::deploy(call, name).await;
    POST   "/stacks/{name}/rollback" "stack.rollback" Write Service Client |call, name| stacks::rollback(call, name).await;
    GET    "/stacks/{name}/restore"  "stack.inspect_restore" Read Service Client |call, name| stack_restore::inspect(call, name).await;
    POST   "/stacks/{name}/restore"  "stack.restore"  Write Service Client |call, name| stack_restore::begin(call, name).await;
    POST   "/stacks/{name}/copy"     "stack.copy"     Write Service Client |call, name| stack_copy::start(call, name).await;
    GET    "/stacks/{name}/variables" "stack.variables" Read Service Client |call, name| stack_variables::read(call, name).await;
    POST   "/stacks/{name}/variables" "stack.set_variables" Write Service Client |call, name| stack_variables::update(call, name).await;
    POST   "/stacks/{name}/promote"  "stack.promote"  Write Service Client |call, name| stacks::promote(call, name).await;

    GET "/tasks"           "task.list"    Read Task Client |call| tasks::list(call).await;
    GET "/tasks/{id}"      "task.inspect" Read Task Client |call, id| tasks::inspect(call, id).await;
    GET "/tasks/{id}/logs" "task.logs"    Read Task Client |call, id| logs::of_task(call, id).await;
    POST "/tasks/{id}/attach" "task.attach" Attach Task Tunnel |call, id| one_off::attach(call, id).await;
    POST "/tasks/{id}/hold"   "task.hold"   Attach Task Tunnel |call, id| one_off::hold(call, id);
    POST "/tasks/{id}/resize" "task.resize" Attach Task Tunnel |call, id| one_off::resize(call, id).await;

    GET    "/secrets"             "secret.list"    Read  Secret Client |call| secrets_and_configs::list(call, Secret).await;
    POST   "/secrets/create"      "secret.create"  Write Secret Client |call| secrets_and_configs::create(call, Secret).await;
    GET    "/secrets/{id}"        "secret.inspect" Read  Secret Client
        |call, id| secrets_and_configs::inspect(call, Secret, id).await;
    DELETE "/secrets/{id}"        "secret.remove"  Write Secret Client
        |call, id| secrets_and_configs::remove(call, Secret, id).await;
    POST   "/secrets/{id}/update" "secret.update"  Write Secret Client
        |call, id| secrets_and_configs::update(call, Secret, id).await;

    GET    "/configs"             "config.list"    Read  Config Client |call| secrets_and_configs::list(call, Config).await;
    POST   "/configs/create"      "config.create"  Write Config Client |call| secrets_and_configs::create(call, Config).await;
    GET    "/configs/{id}"        "config.inspect" Read  Config Client
        |call, id| secrets_and_configs::inspect(call, Config, id).await;
    DELETE "/configs/{id}"        "config.remove"  Write Config Client
        |call, id| secrets_and_configs::remove(call, Config, id).await;
    POST   "/configs/{id}/update" "config.update"  Write Config Client
        |call, id| secrets_and_configs::update(call, Config, id).await;

    ANY "/{path..}" "system.unknown" Read System Client |call| missing::refuse(call).await;
};
