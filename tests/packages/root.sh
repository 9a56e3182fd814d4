#!/usr/bin/env bash
# root.sh HOME SCRIPT: runs SCRIPT in a root folder of its own, as process 1 of namespaces that `unshare` has made. The folder has
# this system's files; what changes is in memory and gone at the end. Nothing reaches the machine's network, processes and files.
# SCRIPT finds HOME as /mnt, without leave to write there, and the functions and commands below.
set -euo pipefail
home=$1 script=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$home/root

mkdir -p "$root"
mount -t tmpfs tmpfs "$root"
mkdir "$root"/{changes,work,all}
mount -t overlay -o "lowerdir=/,upperdir=$root/changes,workdir=$root/work" overlay "$root/all"
root=$root/all
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
for folder in tmp run; do mount -t tmpfs -o mode=755 tmpfs "$root/$folder"; done
chmod 1777 "$root/tmp"
mount --bind "$home" "$root/mnt"
mount -o remount,ro,bind "$root/mnt"
PATH=$PATH:/usr/sbin:/sbin
ip link set lo up

# Where dpkg looks for them, too.
install "$here/systemctl" "$here/sudo" "$here/ssh" "$root/usr/bin"
# Maintainer scripts look here for systemd.
mkdir -p "$root/run/systemd/system"
echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/99-tests"
# No repository can be reached from here, and each run of apt would read their lists for seconds.
printf 'Dir::Etc::%s "/dev/null";\n' SourceList SourceParts >>"$root/etc/apt/apt.conf.d/99-tests"
# An index of all man pages takes a while, and `man` needs none.
rm -f "$root/var/lib/man-db/auto-update"
cat "$here/functions.sh" "$script" >"$root/run/script"
exec env -i PATH=/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin HOME=/root DEBIAN_FRONTEND=noninteractive \
    RINGCASK_ECS_FLAGS="--slots 64" chroot "$root" /bin/bash /run/script
