#!/bin/sh
# The line protocol. With an id, a write whose reply was lost can be sent again, and is done once.
server=${RINGCASK_SERVERS%%,*}
client=$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')
printf '%s\n' "txn id=$client:1 put city Bern put country Switzerland" 'snapshot city country' |
    nc -N -w 30 "${server%:*}" "${server##*:}"
