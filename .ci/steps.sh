# shellcheck shell=bash
# Runs the steps of .ci/nightly, which sets MILENA_BIN, declares them and calls `main`.

logs=${NIGHTLY_LOGS:-target/nightly}
run_limit=${NIGHTLY_SECONDS:-18000}
names=()
declare -A lanes limits commands

lane() { current_lane=$1; }

# step NAME LIMIT_SECONDS COMMAND...: declares a step. A function must be exported.
step() {
  names+=("$1")
  lanes[$1]=$current_lane limits[$1]=$2 commands[$1]=$(printf '%q ' "${@:3}")
}

checksum() { if [[ -f $MILENA_BIN ]]; then sha256sum < "$MILENA_BIN" | cut -c -12; else echo -; fi; }

# record NAME SECONDS RESULT
record() { echo "| $1 | $(checksum) | $commit | $2 | $3 |" | tee "$logs/$1.result"; }

has_passed() { grep -qsx "| $1 | $(checksum) | .* | passed |" "$logs/$1.result"; }

# Ends a process group, which has ten seconds to clean up.
end_group() {
  kill -TERM -- "-$1" || return 0
  for _ in {1..10}; do
    sleep 1
    kill -CONT -- "-$1" || return 0
  done
  kill -KILL -- "-$1" || true
} 2> /dev/null

# on_signal CODE: runs it once, and exits.
# shellcheck disable=SC2064 # The argument is gone when the signal comes.
on_signal() { trap "trap '' INT TERM HUP; set +e; $1; exit 1" INT TERM HUP; }

run_step() {
  local name=$1 began=$SECONDS limit=${limits[$1]} left=$((run_limit - SECONDS))
  local niceness=0 result=passed
  [[ ${lanes[$name]} != compute ]] || niceness=19
  [[ ${lanes[$name]} == release ]] || limit=$((left < limit ? left : limit))
  ((limit > 0)) || return 0
  echo "== $name (after $began s)"
  on_signal "end_group \$!; record $name \$((SECONDS - began)) interrupted"
  # `timeout` starts a process group. A background job would ignore the two signals.
  env --default-signal=INT,QUIT timeout --kill-after 10 "$limit" \
    nice -n "$niceness" bash -euo pipefail -c "${commands[$name]}" &> "$logs/$name.log" &
  wait $! || result=failed
  [[ $result == passed ]] || ((SECONDS - began < limit)) || result="timed out"
  end_group $!
  trap - INT TERM HUP
  [[ $result == passed ]] || tail -n 30 "$logs/$name.log"
  record "$name" $((SECONDS - began)) "$result"
}

# Runs these lanes side by side, and the steps of each in order.
run_lanes() {
  local lane name
  for lane in "$@"; do
    for name in "${selected[@]}"; do
      [[ ${lanes[$name]} != "$lane" ]] || has_passed "$name" || run_step "$name"
    done &
  done
  wait
}

# Prints the table, and fails unless every step has passed on the current package.
report() {
  local name missing=()
  printf '\n| Step | Package | Commit | Seconds | Result |\n| --- | --- | --- | --- | --- |\n'
  for name in "${selected[@]}"; do
    cat "$logs/$name.result" 2> /dev/null || echo "| $name | - | - | - | not run |"
    has_passed "$name" || missing+=("$name")
  done
  printf '\nThis run took %s s. The logs are in %s.\n' "$SECONDS" "$logs"
  ((${#missing[@]} > 0)) || return 0
  echo "Not passed on package $(checksum): ${missing[*]}. Add --continue to run only these."
  return 1
}

main() {
  local name is_release='' is_list='' continues='' named=''
  for name in "$@"; do
    case $name in
      --release) is_release=1 ;;
      --list) is_list=1 ;;
      --continue) continues=1 ;;
      *)
        [[ -n ${lanes[$name]-} ]] ||
          { echo "there is no step $name; see $0 --release --list" >&2 && exit 2; }
        named+=" $name "
        ;;
    esac
  done
  selected=()
  for name in "${names[@]}"; do
    [[ -z $named || $named == *" $name "* ]] || continue
    [[ ${lanes[$name]} == release && -z $is_release$named ]] || selected+=("$name")
  done
  [[ -z $is_list ]] || { printf '%s\n' "${selected[@]}" && exit; }

  commit=$(git describe --always --dirty)
  mkdir -p "$logs"
  [[ -n $continues ]] || for name in "${selected[@]}"; do rm -f "$logs/$name.result"; done
  on_signal "jobs -p | xargs -r kill 2> /dev/null; until wait; do :; done; report"
  run_lanes build
  run_lanes compute clients faults
  run_lanes alone
  run_lanes release
  report | tee "$logs/results.md"
}
