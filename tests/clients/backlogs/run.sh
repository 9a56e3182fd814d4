#!/usr/bin/env bash
# Takes a job queue through a backlog, by its library's own calls, against a running server whose database 0 is empty.
#
#   run.sh bullmq|celery|rq|sidekiq HOST:PORT JOBS
#
# Each phase checks its result, and prints its name and its seconds. Jobs have 1.5 KB, and workers run a bounded share of them.
# `../run.sh --install` installs the libraries, except Debian's Sidekiq.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../../target/clients}

wrong_usage() {
    echo "run.sh: $*" >&2
    sed -n '4s/^#   /usage: /p' "${BASH_SOURCE[0]}" >&2
    exit 2
}

[ $# -eq 3 ] || wrong_usage "a name, an address and a number are needed"
[[ $2 =~ ^[^[:space:]]+:[0-9]+$ ]] || wrong_usage "not HOST:PORT: $2"
[[ $3 =~ ^[1-9][0-9]{2,}$ ]] || wrong_usage "a backlog has at least 100 jobs"

export REDIS_URL=redis://$2 JOB_COUNT=$3
export PATH=$clients/requirements/bin:$PATH PYTHONPATH=$here PYTHONDONTWRITEBYTECODE=1 NODE_PATH=$clients/node/node_modules
# These would override the address.
unset CELERY_BROKER_URL CELERY_BROKER_READ_URL CELERY_BROKER_WRITE_URL CELERY_RESULT_BACKEND REDIS_PROVIDER

case $1 in
bullmq) exec node "$here/bullmq_backlog.js" ;;
# Workers find a job by the name of its module, which must not be __main__.
celery | rq) exec python -c "import $1_backlog; $1_backlog.main()" ;;
sidekiq) exec ruby "$here/sidekiq_backlog.rb" ;;
*) wrong_usage "there is no queue $1" ;;
esac
