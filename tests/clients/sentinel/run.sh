#!/usr/bin/env bash
# Runs a Sentinel client against servers that are already running. `../run.sh --install` installs them, except Debian's Sidekiq.
#
#   run.sh NAME send HOST:PORT…   sends a job for each line of input, and repeats it until it is acknowledged
#   run.sh NAME work HOST:PORT…   becomes the worker of celery or sidekiq
#
# A job appends its name and the time to the file $JOB_LOG. For redis_py and ioredis, a job is a write to the set of that name.
# With $TLS_CA the clients use TLS, and log in with $REDIS_USER and $REDIS_PASSWORD.
# redis_py and ioredis ask for $MASTER_NAME if it is set, and log in with $APPLICATION_PASSWORD. Only ioredis sends that to Sentinel too.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
clients=${CLIENTS_DIR:-$here/../../../target/clients}

export SENTINELS=${*:3}
export PATH=$clients/requirements/bin:$PATH PYTHONPATH=$here PYTHONDONTWRITEBYTECODE=1 NODE_PATH=$clients/node/node_modules
# These would override the addresses.
unset CELERY_BROKER_URL CELERY_BROKER_READ_URL CELERY_BROKER_WRITE_URL CELERY_RESULT_BACKEND

case ${1-}:${2-}:${3:+given} in
celery:work:given) exec celery --app celery_jobs worker --concurrency 1 ;;
sidekiq:work:given) exec sidekiq --require "$here/sidekiq_jobs.rb" ;;
celery:send:given | redis_py:send:given) exec python "$here/$1_jobs.py" ;;
sidekiq:send:given) exec ruby "$here/sidekiq_jobs.rb" ;;
ioredis:send:given) exec node "$here/ioredis_jobs.js" ;;
esac
sed -n '4,5s/^#   /usage: /p' "${BASH_SOURCE[0]}" >&2
exit 2
