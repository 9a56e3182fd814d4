# The commands of the manual's pages for operators, in an order in which they make sense. tests/operations/packages.rs checks
# that none is missing here. The addresses are those of this script's own network.
# shellcheck shell=bash
tar -xzf /mnt/*.tar.gz --strip-components 1
mkdir -p scripts target /etc/ringcask
ln -s ../bin target/release
cp /mnt/cluster.sh scripts
export PATH=$PWD/bin:$PATH RINGCASK_BINARIES=$PWD/bin
for host in 4 5 6 7 8; do ip address add 10.0.0.$host/32 dev lo; done
echo ours >/etc/ringcask/secret

# start COMMAND [FLAGS]: starts a process and waits until it listens. FLAGS stand for the … in it, or follow it.
start() {
    local command=$1
    [[ $command == *…* ]] || command+=' …'
    echo "\$ $command"
    : >/run/out
    eval "exec ${command/…/${2-}}" >/run/out 2>>/var/log/ringcask-all.log &
    until grep -q listening /run/out; do
        kill -0 $! || fail "$1"
        sleep 0.05
    done
}

# stop PROGRAM: ends all its processes, as a crash would.
stop() {
    pkill -9 -x "$1"
    while pgrep -x "$1" >/dev/null; do sleep 0.05; done
}

run 'scripts/cluster.sh up'
run "target/release/kvclient put greeting 'Hello, ring!'"
run 'scripts/cluster.sh kill 2'
run 'target/release/kvclient get greeting' 'Hello, ring!'
run "redis-cli -p 5153 set greeting 'Hello, ring!'" OK
run 'redis-cli -p 5153 get greeting' 'Hello, ring!'
run 'scripts/cluster.sh down'
run 'kvclient local up --redis-port 6379'
run 'redis-cli set greeting again' OK
run 'kvclient cluster health --wait 600'
run 'kvclient cluster health --settled --wait 600'
run 'kvclient cluster raise-level'
run 'kvclient cluster status'
run 'kvclient cluster verify'
run 'kvclient cluster discard 127.0.0.1:5153' 'nothing to discard'
run 'kvclient cluster plan spread'
run 'kvclient cluster spread' 'placed by zones'
run 'kvclient info'
run 'kvclient export FILE'
run 'kvclient import FILE'
# Backups are hard links, so they must be on the file system of the data.
ln -s "$PWD" /full
run 'kvclient backup /full/path' && mv path BACKUP
run 'kvclient restore BACKUP FOLDER'
run 'kvclient verify FOLDER' && rm -r FOLDER
run 'kvclient backup --cluster /full/path' && mv path FOLDER
run 'redis-cli flushall' OK
run 'kvclient verify FOLDER' 'every slot is in a whole copy'
run 'kvclient restore FOLDER' 'stored 1 record'
run 'kvclient export all.jsonl'
run 'kvclient export all.jsonl --without applications'
run 'kvclient backup --to all.backup'
run 'kvclient verify all.backup' 'no damage'
run 'kvclient restore all.backup --keep-existing' 'kept 1 existing key'
run 'kvclient restore all.backup --replace' 'stored 1 record'
# No settings are lost here. tests/applications/watching/lost_settings.rs loses them.
echo rca_0123456789abcdefghijklmnopq >shop.password
run '! kvclient app add shop --adopt 18,19 --password-file shop.password 2>&1' 'have keys or indexes and no owner'
run 'kvclient app add shop --store' 'shop is ready'
run 'kvclient --app shop put order 1'
run 'kvclient backup --to all.backup'
run 'kvclient restore all.backup --app shop --as shop-monday' 'shop-monday is ready'
run 'kvclient --app shop-monday get order' 1
run 'kvclient restore all.backup --app shop --rewind --yes' 'shop-before has what was there'
run 'kvclient app list' shop-before
run 'kvclient app show shop' 'keys: 1'
run 'kvclient app password shop' 'rca_'
run 'kvclient app add mail --queue'
run 'kvclient --app mail put job 1'
kvclient backup --to past --follow 2>>/var/log/ringcask-all.log &
recorder=$!
until kvclient verify past >/dev/null 2>&1; do
    kill -0 $recorder || fail 'the recorder'
    sleep 0.2
done
sleep 2
kill $recorder && wait $recorder
run 'kvclient verify past'
run 'kvclient cluster status' "the history's newest restore point is"
run 'kvclient backup --end-history' 'no longer watch'
# In this zone it is 14:03 now.
zone=$(date -u -d "@$(($(date +%s) - 14 * 3600 - 3 * 60))" +LOCAL+%T)
TZ=$zone run 'kvclient restore past --at 14:03 --app mail --as mail-old' 'mail-old is ready'
run 'kvclient --app mail-old keys' job
run 'kvclient app remove mail-old --yes'
run 'kvclient restore past --keep-existing' 'using the restore point'
run 'kvclient local down'

echo alice-word | kvclient passwd /etc/ringcask/users alice read write admin
export RINGCASK_USER=alice RINGCASK_PASSWORD=alice-word
member='--bootstrap 10.0.0.4:5152 --stay --secret-file /etc/ringcask/secret --users /etc/ringcask/users'
start 'ecs --address 10.0.0.4 --dir /var/lib/ringcask-ecs --secret-file /etc/ringcask/secret --users /etc/ringcask/users --log-file /var/log/ringcask-ecs.log' '--slots 64'
start 'kvserver --address 10.0.0.5 --dir /var/lib/ringcask --bootstrap 10.0.0.4:5152 --stay --secret-file /etc/ringcask/secret --users /etc/ringcask/users --log-file /var/log/ringcask.log'
for host in 6 7; do start "kvserver -a 10.0.0.$host -d $host $member"; done
run 'kvclient -s 10.0.0.5:5153 cluster health --wait 60' 'all 64 slots have their 3 copies'
run 'kvclient -s 10.0.0.5:5153 cluster status' 10.0.0.7:5153
run 'kvclient -s 10.0.0.5:5153 cluster verify'
# No copies differ here. tests/cluster/differing_copies.rs discards some that do.
run 'kvclient -s 10.0.0.5:5153 cluster discard 10.0.0.6:5153' 'nothing to discard'
stop ecs
run 'ecs rebuild --from 10.0.0.5:5153,10.0.0.6:5153,10.0.0.7:5153 --dir /var/lib/ringcask-ecs-new --secret-file /etc/ringcask/secret'
rebuilt='-a 10.0.0.4 -d /var/lib/ringcask-ecs-new --secret-file /etc/ringcask/secret --users /etc/ringcask/users'
start 'ecs … --elastic on --scale-up-bytes 60GiB --spawn-max 3 --spawn-command "kvserver --standby -b {ecs} -a 10.0.0.4 -p 0 --secret-file /etc/ringcask/secret --users /etc/ringcask/users --dir {dir}/data"' "$rebuilt"
stop ecs
start 'ecs … --elastic on --scale-up-bytes 60GiB --scale-down-bytes 30GiB' "$rebuilt"
start 'kvserver … --standby' "-a 10.0.0.8 -d 8 $member"
until [[ $(kvclient -s 10.0.0.5:5153 cluster status) == *10.0.0.8* ]]; do sleep 0.1; done
# Nothing is lost here. tests/cluster/lost_copies.rs recovers from a real loss.
run 'kvclient -s 10.0.0.5:5153 cluster recover'
run 'kvclient -s 10.0.0.5:5153 cluster recover 10.0.0.6:5153 10.0.0.7:5153 10.0.0.8:5153'
run 'kvclient -s 10.0.0.5:5153 cluster leave 10.0.0.6:5153' 'leaves the ring'
