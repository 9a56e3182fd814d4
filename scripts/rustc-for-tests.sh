#!/bin/sh
# A wrapper that cargo calls with rustc's command line. It compiles test programs without
# optimization.
#
# A profile applies to a whole package, so cargo would optimize each library a second time for its
# unit tests, and all of its other tests too. That takes longer than it saves: the long tests spend
# their time in the libraries, which stay optimized.
for argument; do
    if [ "$argument" = --test ]; then
        # The last level on the command line wins.
        exec "$@" -C opt-level=0
    fi
done
exec "$@"
