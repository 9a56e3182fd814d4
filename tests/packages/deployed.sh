# shellcheck shell=bash
# Deploys without a remote, by the commands that `kvclient deploy` prints, into network namespaces that have the package.
# An application writes through the generated HAProxy while a machine is killed, a fourth is added, and the certificates are renewed.
# Then it is rewound, and comes back after the loss of all machines.
machines=(5 6 7 8)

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
    openssl s_client -connect "$(address_of "${1%:*}"):${1#*:}" -CAfile application.pem -verify_return_error </dev/null 2>/dev/null | openssl x509 -noout -serial
}

build_machines "${machines[@]}"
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
kill_machines 5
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
describe_remote
sed -i 's/"server": ""/"server": "--max-memory 1g"/' prod/deployment.json
run 'kvclient deploy renew prod --remote s3:bucket/history --rclone-config rclone.conf'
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
await_restore_point
before=$(date +%T.%3N)
same 'the flush' "$(application flushall)" OK
# shellcheck disable=SC2016 # The machine's shell expands it.
rewind='kvclient $CLIENT_FLAGS restore /var/lib/ringcask-history --at 14:02 --app shop --rewind'
run "ssh 10.0.0.7 'set -a; . /etc/ringcask/recorder.conf; ${rewind/14:02/$before} --yes'" 'shop is as it was'
if grep 'warning' /run/said; then fail 'the rewind warns'; fi
same 'the numbers after the rewind' "$(application scard numbers)" "$count"
# That shell reaches the remote too.
run "ssh 10.0.0.7 'set -a; . /etc/ringcask/recorder.conf; kvclient verify s3:bucket/history --identity /tmp/prod/backup.key'"

# The site is lost. The machines come back from the same folder, and the application from the remote.
await_restore_point
kill_machines "${machines[@]}"
empty_machines "${machines[@]}"
open_guide restore 'Without one'
type_next 'deploy renew'
type_next 'deploy steps'
follow_steps
type_next restore
close_guide
run "until [ \"\$(application scard numbers)\" = $count ]; do sleep 0.2; done"
# shellcheck disable=SC2016 # `run` expands it.
run 'until kvclient verify $HISTORY --identity prod/backup.key; do sleep 0.5; done'
same 'the new remote' "$HISTORY" s3:bucket/history-2
