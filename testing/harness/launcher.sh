# shellcheck shell=bash
# Starts nodes for the shell tests and benchmarks, which source this file and set `milena`.

# A command that runs its arguments in its own process, such as `unshare --mount`.
node_wrapper=()

# launch_node LOG OPTION...: starts a node in the background, and leaves its process id in $!
launch_node() {
    # Emptied first, so that await_node cannot find the lines of an earlier start.
    : >"$1"
    "${node_wrapper[@]}" "${milena:?}" serve "${@:2}" >>"$1" 2>&1 &
}

# await_node LOG PID: waits until the node serves clients, or prints its log and fails
await_node() {
    local deadline=$((SECONDS + 60))
    until grep -q 'Kafka Server started' "$1"; do
        if ((SECONDS > deadline)) || ! kill -0 "$2" 2>/dev/null; then
            echo "the node did not start:" >&2
            cat "$1" >&2
            return 1
        fi
        sleep 0.05
    done
}
