# shellcheck shell=bash
# Functions for the bash scripts of tests/. They keep their files in the current directory.

harness=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
# shellcheck source=.ci/common
source "$harness/../../.ci/common"

# Seconds after which `soon` gives up.
patience=120
# Process ids and ports, by the number of the member.
servers=()
etcd_ports=()
peer_ports=()

# Repeats a command until it succeeds. Leaves its output in the file `soon`.
soon() {
    local end=$((SECONDS + patience))
    until "$@" > soon 2>&1; do
        [ "$SECONDS" -lt "$end" ] || { cat soon; return 1; }
        sleep 0.2
    done
}

# prints TEXT COMMAND..
prints() { [ "$("${@:2}")" = "$1" ]; }

http() { curl -sf --noproxy '*' -m 10 "$@"; }

# Fills an array, from index 1, with ports that are reserved until the script ends: reserve_ports ARRAY COUNT
reserve_ports() {
    local ports
    ports=$(python3 "$harness/ports.py" $$ "$2")
    mapfile -t -O 1 "$1" <<< "${ports// /$'\n'}"
}

# Prints a list with commas: addresses PREFIX PORT..
addresses() {
    local IFS=, ports=("${@:2}")
    echo "${ports[*]/#/$1}"
}

# Prepares a cluster with etcd's API, or a plain server if the count is 1: plan_members COUNT
plan_members() {
    reserve_ports etcd_ports "$1"
    [ "$1" = 1 ] || reserve_ports peer_ports "$1"
    echo 'a secret that members share' > secret
}

# Starts a command in the background. A server would read variables such as SLOTCASK_SEED as its options.
spawn() {
    local variables=("${!SLOTCASK_@}")
    env "${variables[@]/#/-u}" "$@" &
}

# start_member NUMBER BINARY OPTION..
start_member() {
    local cluster=()
    [ ${#peer_ports[@]} = 0 ] || cluster=(--cluster "$(addresses 127.0.0.1: "${peer_ports[@]}")"
        --advertise "127.0.0.1:${peer_ports[$1]}" --cluster-secret-file secret)
    spawn "$2" serve "db$1" --etcd "127.0.0.1:${etcd_ports[$1]}" "${cluster[@]}" "${@:3}" >> "server$1.log" 2>&1
    servers[$1]=$!
}

# Fails if the member has ended already: kill_member NUMBER
kill_member() {
    kill -9 "${servers[$1]}"
    wait "${servers[$1]}" 2> /dev/null || true
}

# Kills processes, and waits for all children: kill_all PID..
kill_all() {
    kill -9 "$@" 2> /dev/null || true
    wait 2> /dev/null
}

healthy() {
    local port
    for port in "${etcd_ports[@]}"; do http "http://127.0.0.1:$port/health" || return 1; done
}

# Prints the number of the member that leads.
leading_member() {
    local member metrics
    for member in "${!etcd_ports[@]}"; do
        metrics=$(http "http://127.0.0.1:${etcd_ports[member]}/metrics") || continue
        [[ $metrics == *$'\netcd_server_is_leader 1'* ]] && echo "$member" && return
    done
    return 1
}
