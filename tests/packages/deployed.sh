# shellcheck shell=bash
# Deploys by docs/guide/deploy.md and by the commands that `kvclient deploy` prints, into network namespaces that have the package.
# An application writes through the generated HAProxy while a machine is killed, a fourth is added, and the certificates are renewed.
# Then it is rewound, and comes back after the loss of all machines.
net=10.0.0
# Debug builds take long to move the usual 4,096 slots.
export RINGCASK_ECS_SLOTS=64
trap '[ $? = 0 ] || tail -n 15 /run/machines/*/var/log/*.log /tmp/failures' EXIT

# Gives each machine the folders that a new package has.
empty_machines() {
    local number
    for number in 5 6 7 8; do
        rm -rf "/run/machines/$number"
        mkdir -p "/run/machines/$number"/{etc,home,var/lib,var/log,run/units}
        cp -a /etc/ringcask "/run/machines/$number/etc"
    done
}

# Gives each machine a network namespace on a bridge. The operator, HAProxy and the application are on the bridge itself.
build_machines() {
    local number
    ip link add bridge type bridge
    ip address add "$net.9/24" dev bridge
    ip link set bridge up
    mkdir -p /run/units
    for number in 5 6 7 8; do
        ip netns add "$number"
        ip link add "to$number" type veth peer name eth0 netns "$number"
        ip link set "to$number" master bridge up
        ip -n "$number" address add "$net.$number/24" dev eth0
        ip -n "$number" link set eth0 up
        ip -n "$number" link set lo up
    done
    empty_machines
    for number in 5 6 7 8 9; do echo "$net.$number db$number" >>/etc/hosts; done
}

# Runs the commands that the last command has printed.
follow_steps() {
    local commands command
    mapfile -t commands < <(sed -n 's/^    //p' /run/said)
    [ "${#commands[@]}" -gt 0 ] || fail 'there are no steps'
    for command in "${commands[@]}"; do run "$command"; done
}

start_haproxy() {
    cp prod/haproxy/* /etc/haproxy
    # The process before it keeps its connections. Without -n, HAProxy takes memory for as many as it may open files.
    run "haproxy -D -n 100 -f /etc/haproxy/haproxy.cfg -p /run/haproxy.pid -sf $(cat /run/haproxy.pid 2>/dev/null)"
}

application() {
    timeout 30 redis-cli --no-auth-warning --cacert application.pem -u "$address" "$@" 2>&1
}

# Adds numbers to a set until there is a file `stop`. Each has a connection of its own, so each checks a certificate.
write() {
    local number=0 reply
    while [ ! -e stop ]; do
        number=$((number + 1))
        reply=$(application sadd numbers "$number") || true
        if [ "$reply" = 1 ]; then echo "$number" >>acknowledged; else echo "$number: $reply" >>failures; fi
        sleep 0.02
    done
}

writes_go_on() {
    run "until [ \$(wc -l <acknowledged) -ge $(($(wc -l <acknowledged) + 30)) ]; do sleep 0.1; done"
}

# Prints the serial number of the certificate that a port of a machine shows.
serial_at() {
    openssl s_client -connect "$net.$1" -CAfile application.pem -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout -serial
}

build_machines
run 'kvclient deploy new prod 10.0.0.5 10.0.0.6 10.0.0.7 --one-address 10.0.0.9:6379'
follow_steps
start_haproxy
run 'kvclient app add shop --queue' '@10.0.0.9:6379'
address=$(grep -o 'rediss://.*' /run/said)
if grep 'note' /run/said; then fail 'the address has a caveat'; fi
cp prod/ca.pem application.pem
run '! redis-cli --tls --cacert application.pem -h 10.0.0.9 -e set plain key' NOAUTH
run 'curl --fail --silent --cacert application.pem https://10.0.0.5:9152/metrics https://10.0.0.7:9153/metrics >/dev/null'
touch acknowledged failures
write &
writer=$!
writes_go_on

# Only the write that is under way at the kill may fail, and those that HAProxy sends before it notices.
# shellcheck disable=SC2046 # One word for each process.
kill -9 $(cat /run/machines/5/run/units/*)
writes_go_on
run 'ssh -t 10.0.0.5 sudo systemctl start ringcask-ecs ringcask-server@main'
run 'kvclient cluster health --settled --wait 50'
writes_go_on
: >failures

run 'kvclient deploy add prod 10.0.0.8'
follow_steps
run "until kvclient cluster status | grep -F 10.0.0.8:5153 && kvclient cluster health --settled; do sleep 0.2; done"
start_haproxy
writes_go_on

# A change on a machine is not overwritten unasked.
run "ssh 10.0.0.6 'echo FLAGS= >>/etc/ringcask/ecs.conf'"
run 'kvclient deploy renew prod'
mapfile -t copying < <(grep -F 10.0.0.6 /run/said)
run "${copying[0]}"
run "! ${copying[1]}" 'ecs.conf: FAILED'
run 'ssh 10.0.0.6 grep -x FLAGS= /etc/ringcask/ecs.conf'
# Nor are a machine's files replaced by another's.
run "(cd prod/machines/10.0.0.6 && tar -c *) | ssh 10.0.0.5 'mkdir other && tar -x -C other'"
run '! ssh -t 10.0.0.5 sudo sh other/install.sh' 'for another machine'
run 'ssh 10.0.0.6 rm /etc/ringcask/installed.sha256'
# A copy that is cut off installs nothing.
run "! ${copying[0]/| ssh/| head -c -20 | ssh}"
run "! ${copying[1]}" 'ringcask-new/install.sh'

# The renewal also sends the history off the site, and gives the servers a flag.
run 'age-keygen --output backup.key'
install -d -o ringcask /tmp/bucket
printf '[away]\ntype = alias\nremote = /tmp/bucket\n' >prod/rclone.conf
sed -i -e "s/--keep 7d/& --remote away:history --recipient $(age-keygen -y backup.key)/" \
    -e 's/"server": ""/"server": "--max-memory 1g"/' prod/deployment.json
run 'kvclient deploy renew prod'
mapfile -t copying < <(grep -F 10.0.0.5 /run/said)
cp /run/said renewal
run "${copying[0]}"
run "${copying[1]}" 'systemctl restart ringcask-server@main'
run 'cat renewal'
follow_steps
for place in 5:5152 5:5153 6:5153 7:5153 8:5153; do
    renewed=$(openssl x509 -noout -serial -in prod/machines/*"${place%:*}"/server.pem)
    run "until [ \"\$(serial_at $place)\" = $renewed ]; do sleep 0.1; done"
done
writes_go_on
touch stop
wait "$writer"

same 'failures since the kill' "$(<failures)" ''
same 'lost writes' "$(comm -23 <(sort acknowledged) <(application smembers numbers | sort))" ''
run 'cmp application.pem prod/ca.pem'
run 'kvclient deploy steps prod' 'ringcask-recorder'

# The history takes a flush back, by the guide's commands on the recorder's machine.
count=$(application scard numbers)
last_write_ms=$(date +%s%3N)
run "until [ \"\$(kvclient info | sed -n 's/^history_restorable_at_ms *//p')\" -gt $last_write_ms ]; do sleep 0.5; done"
before=$(date +%T.%3N)
same 'the flush' "$(application flushall)" OK
# shellcheck disable=SC2016 # The machine's shell expands it.
rewind='kvclient $CLIENT_FLAGS restore /var/lib/ringcask-history --at 14:02 --app shop --rewind'
run "ssh 10.0.0.7 'set -a; . /etc/ringcask/recorder.conf; ${rewind/14:02/$before} --yes'" 'shop is as it was'
if grep 'warning' /run/said; then fail 'the rewind warns'; fi
same 'the numbers after the rewind' "$(application scard numbers)" "$count"
# That shell reaches the remote too.
run "ssh 10.0.0.7 'set -a; . /etc/ringcask/recorder.conf; kvclient verify away:history --identity /tmp/backup.key'"

# The site is lost. The machines come back from the same folder, and the application from the remote.
last_write_ms=$(date +%s%3N)
run "until [ \"\$(kvclient info | sed -n 's/^history_restorable_at_ms *//p')\" -gt $last_write_ms ]; do sleep 0.5; done"
# shellcheck disable=SC2046 # One word for each process.
kill -9 $(cat /run/machines/*/run/units/*)
empty_machines
sed -i 's/away:history/away:history-2/' prod/deployment.json
run 'kvclient deploy renew prod'
run 'kvclient deploy steps prod'
recorder_step=$(grep -F ringcask-recorder /run/said)
sed -i /ringcask-recorder/d /run/said
follow_steps
run 'kvclient restore away:history --identity backup.key'
run "$recorder_step"
run "until [ \"\$(application scard numbers)\" = $count ]; do sleep 0.2; done"
run 'until kvclient verify away:history-2 --identity backup.key; do sleep 0.5; done'
