//! The roles that may use each route. A route that is not named here is only for admins.

use super::resolve;
use super::route::{Action, Route};
use crate::routes::node_engine::Target;
use crate::{ApiError, Peer};
use http::{StatusCode, Uri};
use model::Actor;
use model::actor::UserRole::{self, Admin, Deployer, Monitor, Viewer};

/// The roles besides admin that may use a route of this host.
fn here(route: &str) -> &'static [UserRole] {
    match route {
        // What Traefik and Prometheus call. `crate::monitor` trims the responses.
        "system.options" | "system.ping" | "system.ping_head" | "system.version"
        | "system.events" | "network.list" | "node.list" | "node.inspect" | "service.list"
        | "task.list" => &[Monitor, Viewer, Deployer],
        "user.whoami" => &[Monitor, Viewer, Deployer],
        "container.list" | "container.inspect" => &[Monitor, Viewer],

        "system.info" | "network.inspect" | "service.inspect" | "service.history"
        | "service.logs" | "task.inspect" | "task.logs" | "secret.list" | "secret.inspect"
        | "config.list" | "config.inspect" | "volume.list" | "volume.inspect" => {
            &[Viewer, Deployer]
        }

        "route.list" | "route.ca" | "route.counters" => &[Viewer, Deployer],
        // The access log has the addresses of clients, and their URLs.
        "route.logs" => &[Deployer],

        "container.logs"
        | "container.stats"
        | "image.list"
        | "image.inspect"
        | "image.history"
        | "plugin.list"
        | "system.disk_usage"
        | "swarm.doctor"
        | "swarm.reboots"
        | "swarm.what_if"
        | "swarm.usage"
        | "swarm.balance"
        | "address.list"
        | "router.counters"
        | "volume.backups"
        | "volume.list_backups"
        | "swarm.saved_states"
        | "swarm.backup_schedule" => &[Viewer],

        "service.run" | "volume.backup" | "stack.protection" => &[Deployer],
        "stack.list"
        | "stack.history"
        | "stack.inspect_restore"
        | "swarm.problems"
        | "swarm.relocations" => &[Viewer, Deployer],
        "stack.variables" | "stack.set_variables" | "swarm.refusals" => &[Deployer],
        "stack.deploy" | "stack.rollback" | "stack.promote" | "stack.forget" => &[Deployer],

        // Clients use `registry.inspect` to pin an image to its digest.
        "service.create" | "service.update" | "service.restart" | "service.remove"
        | "secret.create" | "secret.update" | "secret.remove" | "config.create"
        | "config.update" | "config.remove" | "network.create" | "network.remove"
        | "service.promote" | "registry.inspect" => &[Deployer],
        _ => &[],
    }
}

/// The routes that the right to build opens to a deployer. `build_server` confines the calls, and `scope::image` the images.
const FOR_BUILDS: [&str; 5] = [
    "build.grpc",
    "build.session",
    "build.solve",
    "build.control",
    "image.inspect",
];

/// The roles besides admin that may use a route of another node, through `/nodes/{id}/engine`.
fn forwarded(route: &str) -> &'static [UserRole] {
    match route {
        "system.ping" | "system.ping_head" | "container.inspect" | "container.stats" => {
            &[Viewer, Deployer]
        }
        "container.forward" | "task.attach" | "task.hold" | "task.resize" => &[Deployer],
        "container.top" | "container.exec" | "exec.start" | "exec.resize" | "exec.inspect" => {
            &[Deployer]
        }
        _ => &[],
    }
}

/// Refuses a request that the caller's role does not allow. `route` is the route of `method` and `uri`.
pub(crate) fn admit(actor: &Actor, route: &Route, method: &str, uri: &Uri) -> Result<(), ApiError> {
    let role = actor.grant.role;
    if role == Admin {
        return Ok(());
    }
    let allowed = match Target::of(uri).filter(|_| route.action == Action::Forward) {
        Some(target) => {
            // The node sees only a manager, so the request is judged here as the node will route it.
            let manager = Peer::Manager {
                allows_privileged: false,
            };
            forwarded(resolve(manager, method, &target.uri).0.name)
        }
        None => here(route.name),
    };
    if allowed.contains(&role)
        || (role == Deployer && actor.grant.builds && FOR_BUILDS.contains(&route.name))
    {
        return Ok(());
    }
    let needed = Vec::from_iter(allowed.iter().chain([&Admin]).map(|role| role.name()));
    let path = super::segments(uri).join("/");
    let remedy = match path.as_str() {
        "grpc" | "session" | "build" => {
            ": a deployer builds only with 'starling stack deploy --build', after an admin has run 'user update --build'"
        }
        _ => "",
    };
    let text = format!(
        "access denied: {} has the role {}, and {method} /{path} needs the role {}{remedy}",
        actor.name,
        role.name(),
        needed.join(" or ")
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::table::ROUTES;
    use model::actor::Grant;

    /// The reviewed list: every request that a role below admin may make, after the roles' initials. `b` is a deployer
    /// with the right to build.
    const REVIEWED: &str = "
        mvd OPTIONS /{path..}
        mvd GET /_ping
        mvd HEAD /_ping
        mvd GET /version
        -vd GET /info
        mvd GET /events
        -v- GET /system/df
        -v- GET /plugins
        mv- GET /containers/json
        mv- GET /containers/{id..}/json
        -v- GET /containers/{id..}/logs
        -v- GET /containers/{id..}/stats
        -v- GET /images/json
        -vb GET /images/{name..}/json
        -v- GET /images/{name..}/history
        --d GET /distribution/{name..}/json
        --b POST /session
        --b POST /grpc
        --b POST /moby.buildkit.v1.Control/Solve
        --b POST /moby.buildkit.v1.Control/{id}
        -vd GET /volumes
        -vd GET /volumes/{name}
        -v- GET /volume-backups
        --d POST /volume-backups/{name}/run
        -v- GET /volume-backups/{name}/list
        mvd GET /networks
        --d POST /networks/create
        -vd GET /networks/{id}
        --d DELETE /networks/{id}
        -v- GET /swarm/backup/schedule
        -v- GET /swarm/backup/states
        -v- GET /swarm/doctor
        -vd GET /swarm/problems
        --d GET /swarm/refusals
        -v- GET /swarm/what-if
        -v- GET /swarm/usage
        -vd GET /swarm/relocations
        -v- GET /swarm/balance
        -v- GET /swarm/reboots
        -vd GET /routes
        -vd GET /routes/ca
        -vd GET /routes/counters
        --d GET /routes/logs
        -v- GET /router/counters
        -v- GET /addresses
        mvd GET /nodes
        mvd GET /nodes/{id}
        mvd GET /whoami
        mvd GET /services
        --d POST /services/create
        -vd GET /services/{id}
        --d DELETE /services/{id}
        --d POST /services/{id}/update
        --d POST /services/{id}/promote
        --d POST /services/{id}/restart
        --d POST /services/{id}/run
        -vd GET /services/{id}/history
        -vd GET /services/{id}/logs
        -vd GET /stacks
        -vd GET /stacks/{name}/history
        --d GET /stacks/{name}/protection
        --d DELETE /stacks/{name}/history
        --d POST /stacks/{name}/deploy
        --d POST /stacks/{name}/rollback
        -vd GET /stacks/{name}/restore
        --d GET /stacks/{name}/variables
        --d POST /stacks/{name}/variables
        --d POST /stacks/{name}/promote
        mvd GET /tasks
        -vd GET /tasks/{id}
        -vd GET /tasks/{id}/logs
        -vd GET /secrets
        --d POST /secrets/create
        -vd GET /secrets/{id}
        --d DELETE /secrets/{id}
        --d POST /secrets/{id}/update
        -vd GET /configs
        --d POST /configs/create
        -vd GET /configs/{id}
        --d DELETE /configs/{id}
        --d POST /configs/{id}/update
        -vd GET /nodes/{id}/engine/_ping
        -vd HEAD /nodes/{id}/engine/_ping
        -vd GET /nodes/{id}/engine/containers/{id..}/json
        --d GET /nodes/{id}/engine/containers/{id..}/top
        -vd GET /nodes/{id}/engine/containers/{id..}/stats
        --d POST /nodes/{id}/engine/containers/{id..}/exec
        --d POST /nodes/{id}/engine/containers/{id..}/forward
        --d POST /nodes/{id}/engine/exec/{id}/start
        --d POST /nodes/{id}/engine/exec/{id}/resize
        --d GET /nodes/{id}/engine/exec/{id}/json
        --d POST /nodes/{id}/engine/tasks/{id}/attach
        --d POST /nodes/{id}/engine/tasks/{id}/hold
        --d POST /nodes/{id}/engine/tasks/{id}/resize";

    fn allows(role: UserRole, builds: bool, method: &str, path: &str) -> bool {
        let actor = Actor {
            name: "ann".into(),
            accepted: Vec::new(),
            grant: Grant {
                builds,
                ..Grant::of(role)
            },
        };
        let uri = path.replace(['{', '}'], "").parse().unwrap();
        admit(&actor, resolve(Peer::User, method, &uri).0, method, &uri).is_ok()
    }

    #[test]
    fn every_route_admits_exactly_the_reviewed_roles() {
        for version in ["", "/v1.41"] {
            let mut open = Vec::new();
            for node in ["", "/nodes/{id}/engine"] {
                for route in ROUTES {
                    let method = route.method.replace("ANY", "GET");
                    let path = format!("{node}{}", route.path);
                    let may =
                        |role, builds| allows(role, builds, &method, &format!("{version}{path}"));
                    assert!(may(Admin, false), "{method} {path}");
                    let roles = [(Monitor, 'm'), (Viewer, 'v'), (Deployer, 'd')];
                    let roles =
                        roles.map(
                            |(role, initial)| match (may(role, false), may(role, true)) {
                                (true, _) => initial,
                                (false, true) => 'b',
                                _ => '-',
                            },
                        );
                    if roles != ['-'; 3] {
                        open.push(format!("{} {method} {path}", String::from_iter(roles)));
                    }
                }
            }
            assert_eq!(open, Vec::from_iter(REVIEWED.trim().lines().map(str::trim)));
        }
    }

    #[test]
    fn another_spelling_of_a_path_opens_nothing() {
        for path in [
            "//swarm",
            "/%73warm",
            "/swarm/",
            "/services/../swarm",
            "/nodes/w1/engine//containers/c/archive",
            "/nodes/w1/engine/v1.41/containers/c/%61rchive",
            "/nodes/w1/%65ngine/containers/c/json",
            "/nodes/w1/engine/nodes/w2/engine/_ping",
        ] {
            for role in [Monitor, Viewer, Deployer] {
                assert!(!allows(role, true, "GET", path), "{role:?} {path}");
            }
        }
    }
}
