# shellcheck shell=bash
# Runs the steps that a script declares, and prints one table. A step that has passed does not run
# again until its inputs change, so an interrupted run resumes. The script sets `logs`.

usage="usage: $0 [--list] [--again] [--minutes N] [STEP...]

--list       prints the last result of each step, and runs none
--again      also repeats the steps that have passed
--minutes N  starts no further step after this time
MILENA_BIN   a binary to test instead of the package"

# A copy, because the package trials rewrite target/dist.
packaged=$PWD/target/candidate/milena
MILENA_BIN=$(realpath -m "${MILENA_BIN:-$packaged}")
export MILENA_BIN packaged
names=() current_share=100 current_inputs=package
declare -A shares limits commands input_lists

# share PERCENT: how much of the machine each of the next steps needs. Steps start in their order,
# as soon as the running ones leave that much.
share() { current_share=$1; }

# inputs WORD...: what the next steps depend on: Git pathspecs, `package` for the binary, or `none`.
# A step with the input `build` runs whenever any step does, and its failure ends the run.
inputs() { current_inputs=$*; }

# step NAME LIMIT_SECONDS COMMAND...: declares a step. A function must be exported.
step() {
  [[ -z ${shares[$1]-} ]] || { echo "there are two steps $1" >&2 && exit 2; }
  names+=("$1")
  shares[$1]=$current_share limits[$1]=$2 input_lists[$1]=$current_inputs
  commands[$1]=$(printf '%q ' "${@:3}")
}

# campaigns STAGE: prints the rows of the nemesis for a stage.
campaigns() {
  awk -v RS= -v stage="\nstage = \"$1\"" '
    index($0, stage) && match($0, /\[[a-z0-9-]+\]\n/) {
      print substr($0, RSTART + 1, RLENGTH - 3)
    }' testing/nemesis/campaigns.toml
}

build_package() {
  [[ $MILENA_BIN == "$packaged" ]] || return 0
  env -u MILENA_BIN cargo xtask dist
  install -D -t "${packaged%/*}" target/dist/milena{,-*-chart.tgz}
}
export -f build_package

checksum() { if [[ -f $MILENA_BIN ]]; then sha256sum < "$MILENA_BIN" | cut -c -12; else echo -; fi; }

# Prints a hash of a step's command and inputs, with uncommitted changes.
fingerprint() {
  local words
  read -ra words <<< "${input_lists[$1]}"
  {
    echo "${commands[$1]}"
    [[ " ${words[*]} " != *" package "* ]] || echo "$package"
    git ls-files --stage -- "${words[@]}"
    git diff -- "${words[@]}"
    git ls-files -z --others --exclude-standard -- "${words[@]}" | xargs -0r sha256sum
  } | sha256sum
}

is_build() { [[ ${input_lists[$1]} == build ]]; }
is_current() { grep -qsxF "$(fingerprint "$1")" "${logs:?}/$1.result"; }
has_passed() { grep -qs '| passed' "$logs/$1.result" && is_current "$1"; }
# A script may replace this.
is_due() { ! has_passed "$1"; }

# record NAME FINGERPRINT SECONDS RESULT
record() {
  local row
  row="| $1 | $(checksum) | $commit | $3 | $4 |"
  printf '%s\n' "$row" "$2" > "$logs/$1.result"
  echo "$row ${commands[$1]}|" >> "$logs/history.md"
  echo "$row"
}

# Ends the processes of a session, which have ten seconds to clean up.
end_session() {
  pkill -TERM --session "$1" || return 0
  for _ in {1..10}; do
    sleep 1
    pkill -CONT --session "$1" || return 0
  done
  pkill -KILL --session "$1" || true
}

# on_signal CODE: runs it once, and exits.
# shellcheck disable=SC2064 # The argument is gone when the signal comes.
on_signal() { trap "trap '' INT TERM HUP; set +e; $1; exit 1" INT TERM HUP; }

run_step() {
  local name=$1 began=$SECONDS result=passed key missing
  key=$(fingerprint "$name")
  echo "== $name (after $began s)"
  on_signal "end_session \$!; record $name '$key' \$((SECONDS - began)) interrupted"
  # A session, because tools start process groups of their own. A background job would ignore the two signals.
  env --default-signal=INT,QUIT setsid timeout --kill-after 10 "${limits[$name]}" \
    bash -euo pipefail -c "${commands[$name]}" &> "$logs/$name.log" &
  wait $! || result=failed
  [[ $result == passed ]] || ((SECONDS - began < limits[$name])) || result="failed: timeout"
  end_session $!
  trap - INT TERM HUP
  [[ $result == passed ]] || { tail -n 30 "$logs/$name.log" && echo "Repeat: ${commands[$name]}"; }
  missing=$(sed -n 's/^UNAVAILABLE: \([^:]*\).*/ \1/p' "$logs/$name.log" | sort -u | paste -sd ,)
  record "$name" "$key" $((SECONDS - began)) "$result${missing:+, without$missing}"
}

used_share() {
  local job sum=0
  for job in $(jobs -pr); do sum=$((sum + job_shares[job])); done
  echo "$sum"
}

run_steps() {
  local name job_shares=()
  for name in "${selected[@]}"; do
    is_build "$name" || is_due "$name" || continue
    while (($(used_share) + shares[$name] > 100)); do wait -n || true; done
    ((SECONDS < minutes * 60)) || break
    run_step "$name" &
    job_shares[$!]=${shares[$name]}
    if is_build "$name"; then
      wait
      has_passed "$name" || break
      package=$(checksum)
    fi
  done
  wait
}

# Prints the table. Fails if a step has not passed, unless `--minutes` has left it for later.
report() {
  local name failed=() pending=()
  printf '\n| Step | Package | Commit | Seconds | Result |\n| --- | --- | --- | --- | --- |\n'
  for name in "${selected[@]}"; do
    if is_current "$name"; then
      head -n 1 "$logs/$name.result"
      grep -q '| passed' "$logs/$name.result" || failed+=("$name")
    else
      echo "| $name | - | - | - | not run |" && pending+=("$name")
    fi
  done
  echo
  awk -v package="$package" '$1 == package { sum += $2; runs++ }
    END { printf "Package %s: %d s in %d runs.\n", package, sum, runs }' "$logs/durations"
  echo "${#failed[@]} steps failed, and ${#pending[@]} have not run. The logs are in $logs."
  ((${#failed[@]} == 0 && (${#pending[@]} == 0 || SECONDS >= minutes * 60)))
}

finish() {
  echo "$package $SECONDS" >> "$logs/durations"
  report | tee "$logs/results.md"
}

main() {
  local name is_list='' repeats='' named=''
  minutes=1000000 selected=()
  while (($# > 0)); do
    case $1 in
      --help) echo "$usage" && exit ;;
      --list) is_list=1 ;;
      --again) repeats=1 ;;
      --minutes) [[ ${2-} =~ ^[1-9][0-9]*$ ]] || { echo "$usage" >&2 && exit 2; }; minutes=$2 && shift ;;
      *) [[ -n ${shares[${1:--}]-} ]] || { echo "$usage" >&2 && exit 2; }; named+=" $1 " ;;
    esac
    shift
  done
  for name in "${names[@]}"; do
    if [[ -z $named || $named == *" $name "* ]] || is_build "$name"; then selected+=("$name"); fi
  done
  commit=$(git describe --always --dirty) package=$(checksum)
  mkdir -p "$logs" && touch "$logs/durations"
  [[ -z $is_list ]] || { report || true; exit; }
  [[ -z $repeats ]] || for name in "${selected[@]}"; do rm -f "$logs/$name.result"; done
  [[ -z $repeats || -n $named ]] || : > "$logs/durations"
  on_signal "jobs -p | xargs -r kill 2> /dev/null; until wait; do :; done; finish"
  run_steps
  finish
}
