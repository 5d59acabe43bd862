# Names the skipped tests in logs of `cargo test`, and counts all tests: awk -f summary.awk allowed-skips.txt PART.log...
# Cargo counts a test as passed that prints "skipped: REASON [TEST]" (lab/src/skip.rs) and returns; here it counts as skipped.
# Standard output and standard error share a log, so a line may begin with the unfinished line of the other.

function is_allowed(reason,    text) {
  if (ENVIRON["CI"] != "true") return 1
  for (text in allowed) if (index(reason, text)) return 1
  return 0
}

# Lists a test of this part under a reason, once.
function list(test, reason) {
  if ((program, test, reason) in listed) return
  listed[program, test, reason] = 1
  if (!(reason in tests_of)) reasons[++reason_count] = reason
  tests_of[reason] = tests_of[reason] "  " part ": " test "\n"
}

function count_skip(allowed_here) {
  if (allowed_here) skipped++
  else { failed++; forbidden++ }
}

# Counts the tests of a program, at the line with its result.
function end_program(result,    word, i, test, verdict) {
  split(result, word, " ")
  passed += word[4]
  failed += word[6]

  for (i = named_ignored; i < word[8]; i++) {
    list("(no name in the log)", "ignored")
    count_skip(is_allowed("ignored"))
  }

  for (i = 1; i <= skip_count; i++) {
    test = skip_test[i]
    if ((program, test) in has_failed) continue
    list(test, skip_reason[i])
    if (!((program, test) in has_run)) { nameless++; continue }
    if (!(test in verdict)) verdict[test] = 1
    if (!is_allowed(skip_reason[i])) verdict[test] = 0
  }
  for (test in verdict) {
    passed--
    count_skip(verdict[test])
  }

  program++
  is_running = in_failures = skip_count = named_ignored = 0
  awaited = ""
}

BEGIN { program = 1 }

FILENAME == ARGV[1] {
  if ($1 == "always" || ENVIRON[$1] == "true") { sub(/^[^ ]+ +/, ""); allowed[$0] = 1 }
  next
}

FNR == 1 { part = FILENAME; sub(/.*\//, "", part); sub(/\.log$/, "", part); is_running = 0 }
/running [0-9]+ tests?$/ { is_running = 1 }
/^error: over the time limit / { failed++ }
/^test result: / { end_program($0); next }

# The name of a test, and its outcome, which other output may have pushed to a later line.
match($0, /test [^ ]+( - should panic| - [^ ]* ?\(line [0-9]+\))? \.\.\. /) {
  awaited = substr($0, RSTART + 5, RLENGTH - 10)
  sub(/ - should panic$/, "", awaited)
  has_run[program, awaited] = 1
}
awaited != "" && match($0, /(^|\.\.\. |: )ignored(, |$)/) {
  reason = substr($0, RSTART + RLENGTH)
  if (reason == "") reason = "ignored without a reason"
  list(awaited, reason)
  count_skip(is_allowed(reason))
  named_ignored++
  awaited = ""
}
/(^|\.\.\. )(ok|FAILED)$/ || /^(successes|failures):$/ { awaited = "" }

/^failures:$/ { in_failures = 1 }
in_failures && /^    [^ ]+$/ { has_failed[program, $1] = 1 }

match($0, /skipped: .* \[[^ ]+\]$/) || match($0, /(^|: |\.\.\. )skipped: /) {
  reason = substr($0, index($0, "skipped: ") + 9)
  test = "(no name)"
  if (match(reason, / \[[^ ]+\]$/)) {
    test = substr(reason, RSTART + 2, RLENGTH - 3)
    reason = substr(reason, 1, RSTART - 1)
  }

  if (is_running) {
    skip_test[++skip_count] = test
    skip_reason[skip_count] = reason
  } else {
    # A check that cargo does not count, such as a lint.
    list(test, reason)
    count_skip(is_allowed(reason))
  }
}

END {
  for (i = 1; i <= reason_count; i++) {
    printf "%s: %s\n%s", (is_allowed(reasons[i]) ? "skipped" : "skipped, and not allowed"), reasons[i], tests_of[reasons[i]]
  }
  if (forbidden) print "with CI=true a skip counts as failed: install what is missing, or allow the reason in integration/allowed-skips.txt"
  if (nameless) print "a skip names no test, so its test counts as passed: call ferrolb_lab::skip on the test's own thread"
  printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped
  exit (forbidden || nameless)
}
