# shellcheck shell=bash disable=SC2154
# Part of start.sh while restore.clusterId is set. Pod 0 restores that cluster and starts alone, and
# other pods without data wait for it.
#
# The restored cluster saves its own id in the bucket, so a pod that loses its volume later does not
# restore again, which would fence that cluster. It joins, and no pod ever creates an empty cluster.

# Restores the bucket into the data directory, if it has the cluster that the values name.
restore_cluster() {
  local saved
  saved=$(milena restore "$RESTORE_URL" --dry-run | awk '/^old cluster / { print $3 }') || return
  if [[ $saved != "$RESTORE_CLUSTER_ID" ]]; then
    echo "not restoring: the bucket has cluster $saved, not $RESTORE_CLUSTER_ID"
    return 1
  fi
  milena restore "$RESTORE_URL" --log-dir "$data" --fence-old-cluster \
    ${RESTORE_UNDATED_OFFSETS:+--undated-offsets "$RESTORE_UNDATED_OFFSETS"}
}

# Returns once the node can start, and adds its bootstrap servers to the arguments.
restore_or_join() {
  local quorum own_address attempt_at others
  quorum=$(sed -n 's/^controller.quorum.bootstrap.servers=//p' "$settings")
  own_address=$POD_NAME.$POD_DOMAIN:9093
  if [[ ! -e $data/meta.properties && ! -s $data/restore-plan ]]; then
    # A shell that is the first process ignores SIGTERM otherwise.
    trap 'exit 0' TERM
    attempt_at=0
    until timeout 3 bash -c ": < /dev/tcp/$READY_BROKERS/9644" 2> /dev/null; do
      if ((SECONDS >= attempt_at)); then
        if ((ordinal == 0)) && restore_cluster; then break; fi
        echo "waiting for a ready broker of the restored cluster"
        attempt_at=$((SECONDS + 30))
      fi
      sleep 1
    done
    # A node that is not among its bootstrap servers cannot create a cluster.
    others=$(tr , '\n' <<< "$quorum" | grep -vxF "$own_address" | tr '\n' ,) || true
    quorum=${others%,}
  fi
  if [[ -s $data/restore-plan ]]; then quorum=$own_address; fi
  arguments+=(--set "controller.quorum.bootstrap.servers=$quorum")
}
