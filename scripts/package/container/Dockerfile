# Ringcask's programs, which are static and need nothing else. Build it in the folder of the unpacked tarball:
#
#   docker build --tag ringcask .
FROM scratch
COPY bin/ /usr/bin/
# The empty folders /data, for a volume, and /tmp. They belong to the user that the programs run as.
COPY --chown=65532:65532 volume/ /
ENV PATH=/usr/bin
# Published ports do not reach a container's loopback. Flags and `docker run -e` take precedence.
ENV RINGCASK_SERVER_ADDRESS=0.0.0.0 RINGCASK_SERVER_DIR=/data RINGCASK_SERVER_BACKUP_DIR=/data/backups RINGCASK_ECS_DIR=/data
USER 65532:65532
EXPOSE 5152 5153
VOLUME /data
CMD ["kvserver", "--stay"]
