# Builds Ringcask from a checkout, so that the machine needs no Rust. compose.override.yaml uses it. Or, in the checkout's top folder:
#
#   docker build --tag ringcask --file scripts/package/container/source.Dockerfile .
ARG RUST_IMAGE=docker.io/library/rust:1-bookworm
FROM $RUST_IMAGE AS build
# Without a network the image gets no rclone, and add-libraries.sh says so.
RUN command -v rclone || (apt-get update && apt-get install --yes --no-install-recommends rclone ca-certificates) || true
WORKDIR /source
COPY . .
RUN cargo build --release --locked --bins
RUN mkdir -p /image/bin && cd target/release && cp ecs kvserver kvclient kvbench /image/bin
# A checkout on Windows may have other line ends.
RUN tr -d '\r' <scripts/package/container/add-libraries.sh | bash -s /image

# From here on it is the same as Dockerfile.
FROM scratch
COPY --from=build /image/bin/ /usr/bin/
# The empty folders /data, for a volume, and /tmp. They belong to the user that the programs run as.
COPY --from=build --chown=65532:65532 /image/volume/ /
ENV PATH=/usr/bin
# Published ports do not reach a container's loopback. Flags and `docker run -e` take precedence.
ENV RINGCASK_SERVER_ADDRESS=0.0.0.0 RINGCASK_SERVER_DIR=/data RINGCASK_SERVER_BACKUP_DIR=/data/backups RINGCASK_ECS_DIR=/data
USER 65532:65532
EXPOSE 5152 5153
VOLUME /data
CMD ["kvserver", "--stay"]
