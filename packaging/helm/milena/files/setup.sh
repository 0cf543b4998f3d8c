# shellcheck shell=bash
# Raises the feature level, and creates the users, topics, ACLs and quotas of the release.

# Repeats a command while pods start or restart. Exit code 2 means that its input is invalid.
retry() {
  local deadline=$((SECONDS + $1)) status
  until "${@:2}"; do
    status=$?
    if ((status == 2 || SECONDS >= deadline)); then exit "$status"; fi
    sleep 1
  done
}

# A new cluster starts with one voter, and tolerates no failure until the others have joined.
is_complete() {
  local voters=$((CONTROLLERS > 0 ? CONTROLLERS : BROKERS < 3 ? BROKERS : 3))
  { milena cluster health --json --timeout 10 2> /dev/null || true; } |
    awk -F '[ :,]+' -v brokers="$BROKERS" -v voters="$voters" '
      /^  "brokers":/ && $3 >= brokers { found++ }
      /^  "voters":/ && $3 >= voters { found++ }
      END { exit found < 2 }'
}

raise_feature_level() {
  local level
  level=$(milena cluster features | awk '$1 == "milena.version" { print $2 + 0 }') || return
  ((level >= FEATURE_LEVEL)) || milena cluster features upgrade "milena.version=$FEATURE_LEVEL"
}

# set_user NAME PASSWORD_FILE
set_user() {
  local output
  (umask 077 && client_config SCRAM-SHA-512 "$1" "$2" > /tmp/user.conf)
  # Setting a password ends the user's sessions, so keep one that works.
  if output=$(milena topic list --bootstrap "${MILENA_BOOTSTRAP//:9091/:9092}" \
    --command-config /tmp/user.conf 2>&1); then
    return
  fi
  if [[ $output != *[Aa]uthentication* ]]; then
    echo "$output"
    return 1
  fi
  milena user password --password-file "$2" -- "$1" 2> /dev/null ||
    milena user add --password-file "$2" -- "$1"
}

echo "waiting until all brokers and voters have joined"
retry 1800 is_complete
retry 120 raise_feature_level
shopt -s nullglob
for file in /etc/milena/users/*; do
  retry 120 set_user "${file##*/}" "$file"
done
for file in /etc/milena/manifest/*; do
  retry 120 milena apply --file "$file"
done
