# shellcheck shell=bash
# Fails the upgrade unless each node could stop. A rolling update goes on while a pod with a lower
# ordinal is down, and the preStop hook can hold it only for the grace period.

# A cluster that does not respond has no availability to protect.
ids=$(broker_ids) || exit 0

for id in $ids $(seq 9000 $((8999 + CONTROLLERS))); do
  until verdict=$(milena cluster can-stop "$id" --timeout 5 2>&1); do
    if ((SECONDS >= CHECK_SECONDS)); then
      echo "$verdict"
      echo "If this upgrade repairs the cluster, repeat it with --set upgrade.checkSeconds=0."
      exit 1
    fi
    sleep 1
  done
done
