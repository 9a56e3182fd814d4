#!/usr/bin/env bash
# Runs a real application against servers that are already running. `../run.sh --install` installs them, except Debian's Sidekiq.
#
#   run.sh NAME check HOST:PORT HOST:PORT   checks an application that is no queue, through both servers
#   run.sh NAME work HOST:PORT              becomes the worker of a queue
#   run.sh NAME send HOST:PORT              enqueues a job for each line of input, which is the job's name
#   run.sh NAME call HOST:PORT              does the same, then waits for the results (Sidekiq has none)
#
# An address may begin with APPLICATION:PASSWORD@. NAME is a file of this folder up to its last underscore, or sidekiq7. All queues behave alike:
#
# * For each job that is enqueued, the producer prints its name and the time before the request, in seconds since 1970.
# * A job appends its name and the time to the file $JOB_LOG. Its result is its name in upper case, which `call` checks.
# * The job `delayed` is due after three seconds. The job `flaky` fails at its first run, and the queue retries it.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../../target/clients}

wrong_usage() {
    echo "run.sh: $*" >&2
    sed -n '4,7s/^#   /usage: /p' "${BASH_SOURCE[0]}" >&2
    exit 2
}

[ $# -ge 3 ] || wrong_usage "a name, an action and an address are needed"
name=$1 action=$2
[ "$name" != sidekiq7 ] || exec "$here/../sidekiq7.sh" "${BASH_SOURCE[0]}" sidekiq "${@:2}"
programs=("$here/$name"_*.*)
program=${programs[0]}
[[ ${program%_*} == "$here/$name" && -f $program ]] || wrong_usage "there is no application $name"
case $program:$action:$# in
*_jobs.*:work:3 | *_jobs.*:send:3 | *_jobs.*:call:3) [ -n "${JOB_LOG-}" ] || wrong_usage "JOB_LOG must name a file" ;;
*_jobs.*:*) wrong_usage "$name takes work, send or call, and one address" ;;
*:check:4) ;;
*) wrong_usage "$name takes check and two addresses" ;;
esac
for address in "${@:3}"; do
    [[ $address =~ ^[^[:space:]]+:[0-9]+$ ]] || wrong_usage "not HOST:PORT: $address"
done

python=$clients/requirements
[ "$name" != arq ] || python=$clients/requirements-arq
export REDIS_URL=redis://$3 OTHER_REDIS_URL=redis://${4-$3}
export PATH=$python/bin:$PATH PYTHONPATH=$here PYTHONDONTWRITEBYTECODE=1 NODE_PATH=$clients/node/node_modules
# These would override the address.
unset CELERY_BROKER_URL CELERY_BROKER_READ_URL CELERY_BROKER_WRITE_URL CELERY_RESULT_BACKEND REDIS_PROVIDER

case $program in
*_jobs.py) exec python "$here/jobs.py" "${name}_jobs" "$action" ;;
*.py) exec python "$program" ;;
*.js) exec node "$program" "$action" ;;
*.rb) exec ruby "$program" "$action" ;;
esac
