//! What Docker's API has too, and so needs no description. Everything else is Starling's own.

const ROUTES: &str = "
    build.bridge build.control build.prune_cache build.solve
    build.cancel build.create build.grpc build.prune build.session config.create config.inspect config.list
    config.remove config.update container.attach container.attach_ws container.copy_in container.copy_out
    container.create container.diff container.exec container.export container.inspect container.kill container.list
    container.logs container.pause container.prune container.remove container.remove_checkpoint container.rename
    container.resize container.restart container.start container.stat container.stats container.stop container.top
    container.unpause container.update container.wait exec.inspect exec.resize exec.start image.commit image.create
    image.history image.inspect image.list image.load image.prune image.push image.remove image.save image.save_many
    image.tag network.connect network.create network.disconnect network.inspect network.list network.prune
    network.remove node.inspect node.list node.remove node.update plugin.list registry.inspect registry.login
    registry.search secret.create secret.inspect secret.list secret.remove secret.update service.create service.inspect
    service.list service.logs service.remove service.update swarm.init swarm.inspect swarm.join swarm.leave swarm.unlock
    swarm.unlock_key swarm.update system.disk_usage system.events system.info system.options system.ping
    system.ping_head system.unknown system.version task.inspect task.list task.logs volume.create volume.inspect
    volume.list volume.prune volume.remove";

const QUERY_PARAMETERS: &str = "
    all author buildid cgroupparent changes checkpoint comment condition container copyUIDGID detachKeys details
    dockerfile extrahosts filter follow force fromImage fromSrc id insertDefaults isolation limit link logs message name
    names networkmode noOverwriteDirNonDir nocache noprune one-shot path pause platform platforms ps_args pull q quiet
    registryAuthFrom remote repo rollback rotateManagerToken rotateManagerUnlockKey rotateWorkerToken scope securityopt
    session shared-size shmsize signal since size squash status stderr stdin stdout stream t tag tail target term
    timestamps type until v verbose version";

pub(super) fn has_route(name: &str) -> bool {
    ROUTES.split_whitespace().any(|it| it == name)
}

pub(super) fn has_parameter(key: &str) -> bool {
    QUERY_PARAMETERS.split_whitespace().any(|it| it == key)
}
