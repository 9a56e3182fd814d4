#!/bin/sh
# Promotes this standby site. Run it as root. Its arguments, such as `--at 14:02`, go to `kvclient restore --finish`.
# If it ends early, run it again.
set -eu
set -a
# shellcheck disable=SC1091 # `kvclient deploy` writes that file.
. /etc/ringcask/standby.conf
set +a
cd /
setpriv --reuid ringcask --regid ringcask --init-groups \
    kvclient restore "$HISTORY" /var/lib/ringcask/main/data --finish --identity /etc/ringcask/backup.key "$@"
systemctl disable --now ringcask-standby
# The promoted folder founds the cluster. The other servers and the nodes of the ECS are waiting for it.
systemctl enable --now ringcask-server@main
systemctl enable --now ringcask-recorder
echo "This site serves, and records its own history. Send the clients here, and run \`kvclient deploy promoted\`."
