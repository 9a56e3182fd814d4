# shellcheck shell=bash
# Deploys by docs/guide/deploy.md, and has a function for each test of tests/operations/two_sites.rs, which follows docs/guide/restore.md.
first_site=(5 6 7)
until_it_works='s/.*/until &; do sleep 0.5; done/'

# ask ADDRESS COMMAND…
ask() {
    timeout 30 redis-cli --no-auth-warning --cacert prod/ca.pem -u "$@" 2>&1
}

# add NAME KIND: adds an application, and prints its address.
add() {
    run "kvclient app add $1 $2" >&2
    grep -o 'rediss://.*' /run/said
}

deploy_first_site() {
    build_machines "${first_site[@]}" 15 16 17 19
    open_guide deploy 'Set up the cluster'
    describe_remote
    type_next 'rclone config create' 's, s3 provider=.* --config, alias remote=/tmp --config,'
    type_next 'deploy new'
    # More restore points make the tests shorter.
    cp /run/said steps
    sed -i 's/--keep 7d/& --every 1s/' prod/deployment.json
    run 'kvclient deploy renew prod'
    run 'cat steps'
    follow_steps
    cp prod/haproxy/* /etc/haproxy
    run 'haproxy -D -n 100 -f /etc/haproxy/haproxy.cfg'
    type_next operator.env
    type_next 'cluster health' '' 'have their 3 copies'
    type_next verify "$until_it_works"
    type_next 'app add'
    shop=$(grep -o 'rediss://.*' /run/said)
    close_guide
}

deploy_both_sites() {
    deploy_first_site
    open_guide deploy 'Add a standby site'
    type_next 'deploy standby'
    follow_steps
    run 'nsenter --net=/run/netns/19 haproxy -D -n 100 -f prod/standby/haproxy/haproxy.cfg'
    type_next readyz "$until_it_works"
    close_guide
    same 'who has the key' "$(echo /run/machines/*/etc/ringcask/backup.key)" /run/machines/17/etc/ringcask/backup.key
}

# Starts transfers between the accounts of the application `bank`, at the address in the file `address`.
start_transfers() {
    bank=$(add bank --store)
    echo "$bank" >address
    touch acknowledged
    python3 /mnt/transfers.py 2>>failures &
    transfers=$!
}

# goes_on FILE: waits until the file has more lines.
goes_on() {
    run "until [ \$(wc -l <$1) -ge $(($(wc -l <"$1") + 50)) ]; do sleep 0.1; done"
}

# Prints the accounts, and the transfers that were made.
books_at() {
    ask "$1" mget account:{0..19}
    ask "$1" smembers transfers | sort
}

check_sum_at() {
    same 'the sum of the accounts' "$(ask "$1" mget account:{0..19} | awk '{ sum += $1 } END { print NR, sum }')" '20 20000'
}

# sidekiq_at ADDRESS PROGRAM…
sidekiq_at() {
    REDIS_URL=$1 JOB_LOG=jobs-done JOB_SECONDS=0.1 exec "${@:2}" /mnt/sidekiq_jobs.rb >>sidekiq.log 2>&1
}

lose_the_site() {
    local mail producer worker moment
    deploy_both_sites
    mail=$(add mail --queue)
    start_transfers
    touch jobs-done
    sidekiq_at "$mail" ruby &
    producer=$!
    sidekiq_at "$mail" sidekiq -c 1 -r &
    worker=$!
    goes_on jobs-done
    goes_on acknowledged
    cp acknowledged recorded
    await_restore_point
    kill_machines "${first_site[@]}"
    kill -9 "$producer" "$worker" "$transfers" 2>/dev/null || true

    open_guide restore 'With a standby site'
    type_next promote.sh '' 'cluster close --no-wait'
    moment=$(sed -n 's/^promoted .* at the [a-z ]*\([0-9][^ ]*\).*/\1/p' /run/said)
    # Clients change only the address.
    bank=${bank/10.0.0.9/10.0.1.9}
    mail=${mail/10.0.0.9/10.0.1.9}
    run "until [ \"\$(ask $bank exists transfers)\" = 1 ]; do sleep 0.2; done"
    check_sum_at "$bank"
    same 'recorded transfers that are lost' "$(comm -23 <(sort recorded) <(ask "$bank" smembers transfers | sort))" ''

    # The other way of restoring, key by key, gives the same data for that moment.
    kvserver --dir expected --port 7000 >expected.log 2>&1 &
    run "env -u RINGCASK_TLS_CA -u RINGCASK_USER -u RINGCASK_PASSWORD RINGCASK_SERVERS=127.0.0.1:7000 \
        kvclient restore s3:bucket/history --identity prod/backup.key --at $moment"
    expected() { sed 's/^rediss/redis/; s/@.*/@127.0.0.1:7000/' <<<"$1"; }
    run "cmp <(books_at $bank) <(books_at $(expected "$bank"))"
    run "ask $mail lrange queue:default 0 -1 | tee backlog | cmp - <(ask $(expected "$mail") lrange queue:default 0 -1)"
    run 'grep -c NumberedJob backlog'

    sidekiq_at "$mail" sidekiq -c 1 -r &
    goes_on jobs-done
    echo "$bank" >address
    python3 /mnt/transfers.py 2>>failures &
    goes_on acknowledged
    check_sum_at "$bank"

    # The old site comes back, and is closed, and then becomes the standby.
    type_next 'deploy promoted'
    close_guide
    cp /run/said steps
    for number in "${first_site[@]}"; do run "ssh 10.0.0.$number systemctl enable --now --no-block ringcask-ecs ringcask-server@main"; done
    run "(. prod/standby/operator.env && kvclient cluster health --wait 50 && kvclient cluster close --no-wait)"
    run "until ask ${bank/10.0.1.9/10.0.0.9} set late 1 | grep 'this site is closed'; do sleep 0.2; done"
    mapfile -t copying < <(grep -F 10.0.0.5 steps)
    run "${copying[0]}"
    run "! { ${copying[1]% --retire}; }" 'is to be a standby, and has data'
    run 'cat steps'
    follow_steps
    same 'the new remote' "$HISTORY" s3:bucket/history-site2
    run 'until curl --fail --silent http://10.0.0.7:9154/readyz; do sleep 0.5; done'
    run 'ls /run/machines/5/var/lib/ringcask/main/retired-*/data' MANIFEST
}

# switch_to FOLLOWER ADDRESS
switch_to() {
    open_guide restore 'Switch sites without a loss'
    type_next 'cluster close' '' 'its history has the last write'
    type_next promote.sh "s/10.0.1.7/$1/" 'no write is lost'
    echo "${bank/10.0.0.9/$2}" >address
    goes_on acknowledged
    type_next 'deploy promoted' "s/10.0.1.7/$1/"
    close_guide
    follow_steps
    goes_on acknowledged
}

switch_there_and_back() {
    deploy_both_sites
    start_transfers
    goes_on acknowledged
    # A switch that is given up.
    run 'kvclient cluster close && kvclient cluster open'
    goes_on acknowledged

    switch_to 10.0.1.7 10.0.1.9
    same 'who has the key' "$(echo /run/machines/*/etc/ringcask/backup.key)" /run/machines/7/etc/ringcask/backup.key
    run 'until curl --fail --silent http://10.0.0.7:9154/readyz; do sleep 0.5; done'
    switch_to 10.0.0.7 10.0.0.9
    touch stop
    wait "$transfers"
    check_sum_at "$bank"
    same 'lost transfers' "$(comm -23 <(sort acknowledged) <(ask "$bank" smembers transfers | sort))" ''
    same 'the third remote' "$HISTORY" s3:bucket/history-site3
    run 'until curl --fail --silent http://10.0.1.7:9154/readyz; do sleep 0.5; done'
}

take_back_mistakes() {
    local mail old before
    deploy_first_site
    mail=$(add mail --queue)
    run "ask $mail rpush jobs old && ask $shop set price right"
    await_restore_point
    before=$(date +%T.%3N)
    run "ask $mail flushall && ask $mail rpush jobs new && ask $shop set price wrong"
    await_restore_point

    open_guide restore 'Somebody flushed a queue'
    type_next restore "s/14:03/$before/"
    old=$(grep -o 'rediss://.*' /run/said)
    type_next keys '' jobs
    same 'the jobs' "$(ask "$old" lpop jobs) $(ask "$mail" lpop jobs)" 'old new'
    type_next 'app remove' 's/$/ --yes/'
    close_guide

    open_guide restore 'A release spoilt the data'
    type_next rewind "s/14:02/$before/; s/\$/ --yes/"
    type_next keys '' price
    type_next 'app remove' 's/$/ --yes/'
    close_guide
    same 'the price' "$(ask "$shop" get price)" right

    # The recorder's machine is lost too.
    for number in 6 7; do
        kill_machines "$number"
        empty_machines "$number"
        open_guide restore 'A machine is lost'
        type_next 'deploy steps' "s/10.0.0.6/10.0.0.$number/"
        follow_steps
        type_next 'cluster health' '' 'have their 3 copies'
        close_guide
    done
    await_restore_point
    same 'the price' "$(ask "$shop" get price)" right
}

