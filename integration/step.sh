#!/usr/bin/env bash
# One part of a tier of tests, or the summary of all parts. TEST_LOGS names the folder of the logs.
#   step.sh NAME COMMAND...   runs COMMAND with its output in NAME.log; prints one line when it ends, and what failed
#   step.sh --begin           forgets the parts of the last run
#   step.sh --await NAME      returns once cargo runs the tests of part NAME, and so has released its lock
#   step.sh --summary         prints how long each part took, what was skipped and why, and how many tests passed; fails if a part failed,
#                             or with CI=true if a test was skipped that allowed-skips.txt does not allow
set -uo pipefail
logs=${TEST_LOGS:-target/test}

# A log without what went well: tests that passed, their output, and what was built.
failures() {
  awk '
    /^successes:$/ { passed = 1 }
    /^(failures:$|test result: |error: )/ { passed = 0 }
    passed || /^test .* (\.\.\. ok|has been running for over 60 seconds)$/ || /^ *(Compiling|Checking|Finished|Running|Downloaded) / { next }
    NF || blank != NR - 1 { print }
    !NF { blank = NR }' "$1"
}

case "$1" in
  --begin)
    rm -rf "$logs" && mkdir -p "$logs" && date +%s >"$logs/began" ;;
  --await)
    until grep -qs '^ *Running ' "$logs/$2.log" || [ -e "$logs/$2.time" ]; do sleep 1; done ;;
  --summary)
    echo
    sort -k2,2 -n -r "$logs"/*.time | awk '{ printf "%-24s %5d s  %s\n", $1, $2, $3 }'
    printf '%-24s %5d s\n' 'all of it' $(($(date +%s) - $(cat "$logs/began")))
    here=$(dirname "$0")
    summary=$(awk -f "$here/summary.awk" "$here/allowed-skips.txt" "$logs"/*.log)
    counted=$?
    head -n -1 <<<"$summary"
    # The causes once more: of a long output, often only the end is kept.
    for log in "$logs"/*.log; do
      grep -qs ' failed$' "${log%.log}.time" || continue
      echo "failed: $log"
      failures "$log" | grep -A 3 -e ' panicked at ' -e '^error' | cut -c 1-1000
    done
    tail -n 1 <<<"$summary"
    [ "$counted" -eq 0 ] && ! grep -q ' failed$' "$logs"/*.time ;;
  *)
    name=$1; shift
    began=$(date +%s)

    # A process group of its own. Under setsid, that of make is orphaned: if a member ends after a lab has adopted it, Linux sends SIGHUP
    # and SIGCONT to the whole group while a test holds a process stopped (kill_orphaned_pgrp in kernel/exit.c).
    trap 'kill -- "-$!"; exit 1' HUP INT TERM
    set -m
    "$@" >"$logs/$name.log" 2>&1 </dev/null &
    set +m
    if wait $!; then verdict=ok; else verdict=failed; fi

    took=$(($(date +%s) - began))
    echo "$name $took $verdict" >"$logs/$name.time"
    [ "$verdict" = ok ] || { echo "=== $name"; failures "$logs/$name.log"; }
    printf '%-24s %5d s  %s\n' "$name" "$took" "$verdict"
    [ "$verdict" = ok ] ;;
esac
