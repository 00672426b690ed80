#!/bin/sh
# Builds and pushes the version 1 of each image, and the version 2 of the first.
#   build.sh DIRECTORY-OF-ARCHIVES REGISTRY IMAGE...
set -eu
archives=$1 registry=$2
shift 2
# The old server has no buildx.
export DOCKER_BUILDKIT=0
for image; do
    files=$(dirname "$0")/$image
    # shellcheck disable=SC2046 # words on purpose
    tar -c -C "$files" . -C "$archives" $(sed -n 's/^ADD \(.*\.tar\) .*/\1/p' "$files/Dockerfile") |
        docker build -q --network none -t "$registry/$image:1" -
    docker push -q "$registry/$image:1"
done
printf 'FROM %s\nRUN echo 2 >/etc/release\n' "$registry/$1:1" | docker build -q --network none -t "$registry/$1:2" -
docker push -q "$registry/$1:2"
