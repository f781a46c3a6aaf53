# shellcheck shell=bash
# Shared by .ci/run and .ci/full: times each step, and prints all durations at the end.

export CI=true # A skipped test fails, and pytest lists the slowest tests.

durations=$(mktemp)
trap 'echo; cat "$durations"; duration "$SECONDS" "$0, in total"; rm "$durations"' EXIT

duration() { # SECONDS DESCRIPTION
  printf '%3d min %02d s  %s\n' $(($1 / 60)) $(($1 % 60)) "$2"
}

step() { # COMMAND...
  local start=$SECONDS status=0 name="$*"
  echo "==> $name"
  command "$@" || status=$?
  [ "$status" -eq 0 ] || name+=" (failed)"
  duration $((SECONDS - start)) "$name" | tee -a "$durations"
  return "$status"
}

make() {
  step make "$@"
}

# Runs the guest tests that a marker expression selects. See tests/guest/conftest.py.
guests() { # EXPRESSION [PYTEST_ARGUMENT...]
  make test-guest PYTEST_ARGS="-m 'guest and $1' ${*:2}"
}

# Runs two functions at once, and fails after both have ended if either failed. Each must use only
# one test worker or guest at a time. Its name labels its output, and is the slot of its guests.
side_by_side() { # FUNCTION FUNCTION
  local lane job jobs=() status=0
  for lane in "$@"; do
    (GUEST_SLOT=$lane "$lane" 2>&1 | sed -u "s/^/[$lane] /") &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do
    wait "$job" || status=$?
  done
  return "$status"
}
