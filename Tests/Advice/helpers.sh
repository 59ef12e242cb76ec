#!/usr/bin/env bash
# Functions that several scripts share. A script copies this file to `env` in its scratch folder.

# spawn LOG COMMAND...: runs a command in the background, at most until the script's line ends.
spawn() {
  trap finish EXIT
  : >"$1"
  env --default-signal timeout --foreground -s KILL 200 "${@:2}" >"$1" 2>&1 &
}

# Kills the commands that `spawn` has started, by making their timeouts expire.
finish() {
  local job
  for job in $(jobs -p); do kill -ALRM "$job" || :; done
  wait
} 2>/dev/null

# prints TEXT COMMAND...: prints the command's output if it has the text, and otherwise fails.
prints() {
  local output
  output=$("${@:2}" 2>&1 | tr -s ' \n' ' ') || :
  [[ $output == *"$1"* ]] && echo "$output" && return
  # A wait that is about to time out shows the reason.
  [ "$SECONDS" -lt 99 ] || echo "$output" >&2
  return 1
}

# send ADDRESS TEXT: sends the text over TCP, and prints all that arrives until the server closes.
send() {
  exec 3<>"/dev/tcp/${1/://}" || return
  printf %s "$2" >&3
  cat <&3
}

# http ADDRESS METHOD PATH [BODY [HEADER...]]: prints the response.
http() {
  local head
  printf -v head '%s\r\n' "$2 $3 HTTP/1.0" 'Host: localhost' 'Content-Type: application/json' \
    "Content-Length: ${#4}" "${@:5}" ''
  send "$1" "$head$4"
}

# isolated LINE: runs a line with private mounts, in a network that has no route to any other.
isolated() {
  unshare --map-root-user --net --mount bash -ec "set -o pipefail; $(declare -f)
    ip link set lo up; ip address add 192.0.2.1/32 dev lo; $*"
}
