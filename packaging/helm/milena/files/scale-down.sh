# shellcheck shell=bash
# Decommissions the brokers whose pods the new release deletes.

if ! registered=$(broker_ids); then
  # An upgrade must be able to repair a cluster that is down, and Argo CD runs this hook before the
  # first installation too.
  is_running "$BROKER_SET-$BROKERS.$POD_DOMAIN" || exit 0
  echo "cannot decommission brokers while the cluster does not respond; keep replicas as it was"
  exit 1
fi

leaving=()
for id in $registered; do
  if ((id >= BROKERS)); then leaving+=("$id"); fi
done

# All at once, so that no replica is copied to a broker that leaves next.
drains=()
for id in "${leaving[@]}"; do
  milena cluster drain "$id" --yes &
  drains+=($!)
done
for drain in "${drains[@]}"; do
  if ! wait "$drain"; then
    for id in "${leaving[@]}"; do milena cluster drain "$id" --cancel || true; done
    exit 1
  fi
done

# Only now, because a failed upgrade must leave every pod a member of the cluster.
for id in "${leaving[@]}"; do
  milena cluster remove "$id" --yes
done
