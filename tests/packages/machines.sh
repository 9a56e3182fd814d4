# shellcheck shell=bash
# Machines with the package, each a network namespace with folders of its own, and a reader who types the guide's commands.
# Machine 5 is 10.0.0.5, and machine 15 is 10.0.1.5.

# Debug builds take long to move the usual 4,096 slots.
export RINGCASK_ECS_SLOTS=64
trap '[ $? = 0 ] || tail -n 15 /run/machines/*/var/log/*.log /tmp/failures' EXIT

address_of() {
    echo "10.0.$(($1 / 10)).$(($1 % 10))"
}

# Gives these machines the folders that a new package has.
empty_machines() {
    local number
    for number; do
        rm -rf "/run/machines/$number"
        mkdir -p "/run/machines/$number"/{etc,home,var/lib,var/log,run/units}
        cp -a /etc/ringcask "/run/machines/$number/etc"
    done
}

# Gives these machines a network namespace on a bridge. The operator, the first HAProxy and the applications are on the bridge itself.
build_machines() {
    local number
    ip link add bridge type bridge
    ip address add "$(address_of 9)/16" dev bridge
    ip link set bridge up
    mkdir -p /run/units
    for number; do
        ip netns add "$number"
        ip link add "to$number" type veth peer name eth0 netns "$number"
        ip link set "to$number" master bridge up
        ip -n "$number" address add "$(address_of "$number")/16" dev eth0
        ip -n "$number" link set eth0 up
        ip -n "$number" link set lo up
    done
    empty_machines "$@"
    for number in "$@" 9; do echo "$(address_of "$number") db$number" >>/etc/hosts; done
}

kill_machines() {
    local number
    # shellcheck disable=SC2046 # One word for each process.
    kill -9 $(for number; do cat "/run/machines/$number"/run/units/*; done)
}

# Writes rclone.conf. The remote `s3:bucket` is a folder that all machines reach.
describe_remote() {
    install -d -o ringcask /tmp/bucket
    printf '[s3]\ntype = alias\nremote = /tmp\n' >rclone.conf
}

# Runs the commands that the last command has printed.
follow_steps() {
    local commands command
    mapfile -t commands < <(sed -n 's/^    //p' /run/said)
    [ "${#commands[@]}" -gt 0 ] || fail 'there are no steps'
    for command in "${commands[@]}"; do run "$command"; done
}

# Waits until the history has all writes so far.
await_restore_point() {
    run "until [ \"\$(kvclient info | sed -n 's/^history_restorable_at_ms *//p')\" -gt $(date +%s%3N) ]; do sleep 0.5; done"
}

# open_guide PAGE HEADING: reads the commands of a section of the installed guide.
open_guide() {
    mapfile -t untyped < <(sed -n "/^#* $2\$/,/^#/s/^ *\\$ //p" "/usr/share/doc/ringcask/docs/guide/$1".md)
}

# type_next WORDS [EDIT [OUTPUT]]: runs the section's next command, which must have WORDS, after an EDIT by sed.
type_next() {
    local command=${untyped[0]-}
    [[ $command == *"$1"* ]] || fail "the guide's next command is not $1, but: $command"
    untyped=("${untyped[@]:1}")
    run "$(sed "${2-}" <<<"$command")" "${3-}"
}

close_guide() {
    same "the guide's commands that were not tried" "${untyped[*]}" ''
}

