# In a checkout, Compose reads this file too, and builds the image from the sources. The tarball does not have it.
services:
  ecs:
    build:
      context: ../../..
      dockerfile: scripts/package/container/source.Dockerfile
      args: {"RUST_IMAGE": "${RUST_IMAGE:-docker.io/library/rust:1-bookworm}"}
