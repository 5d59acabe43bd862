#!/usr/bin/env bash
# Cargo's runner (.cargo/config.toml). Ends a test program in which no test has ended for TEST_TIME_LIMIT seconds, and names the tests that
# still run. Tests that share a cluster wait for each other, so the time counts from the last result. Other programs are only executed.
set -uo pipefail
# The second word is the test program if the first is another runner.
[[ "$1 ${2:-}" =~ /build/.*/out/|/rust_out ]] || exec "$@"
limit=${TEST_TIME_LIMIT:-1800}

# Passes on the output that follows the process ID.
watch() {
  local pid line name deadline=$((SECONDS + limit))
  local -A running=()
  read -r pid

  while ((SECONDS < deadline)); do
    IFS= read -r -t $((deadline - SECONDS + 1)) line
    case $? in
      0) printf '%s\n' "$line" ;;
      1) printf %s "$line"; return 0 ;;
    esac

    if [[ $line =~ test\ ([^ ]+)\ (has\ been\ running|\.\.\.) ]]; then
      name=${BASH_REMATCH[1]}
      running[$name]=1
    fi
    if [[ $line =~ (^|\.\.\.\ )(ok$|FAILED$|ignored) ]]; then
      unset "running[${name:-none}]"
      deadline=$((SECONDS + limit))
    fi
  done

  ((${#running[@]})) || running[$1]=1
  for name in "${!running[@]}"; do
    echo "error: over the time limit of $limit s (TEST_TIME_LIMIT): $name"
  done
  # A lab that is asked to end removes its control groups.
  pkill --parent "$pid"
  kill -KILL "$pid"
  return 1
}

{ echo "$BASHPID"; exec "$@" 2>&1; } | watch "$1"
