#!/bin/bash
# Stands in for ssh, scp and systemctl on the hosts of host.sh. Any other use of them fails.
set -euo pipefail

# The last value of a key in the packaged unit and its drop-ins.
unit() { cat "$UNIT" /etc/systemd/system/doyen@site.service.d/*.conf | sed -n "s/^$1=//p" | tail -1; }
# The server's parent holds the lock for as long as the server runs.
start() {
    setsid -f flock -o /etc/doyen.lock sh -c 'echo $$ >/etc/doyen.pid; exec "$@"' sh \
        setpriv --reuid "$(unit User)" $(unit ExecStart | sed s/%i/site/) >>"$LAB/$(uname -n).log" 2>&1 </dev/null
}
stop() { kill "$(cat /etc/doyen.pid)" && flock /etc/doyen.lock true; }

case "${0##*/} $*" in
"ssh root@"*)
    host=$(cat "$LAB/${1#root@}.pid")
    unset "${!DOYEN_@}"
    umask 022
    exec nsenter --target "$host" --mount --net --uts sh -c "${*:2}" ;;
"scp -p "*)
    target=${!#}
    for file in "${@:2:$#-2}"; do
        ssh "${target%%:*}" install -m "$(stat -c %a "$file")" "$(realpath "$file")" "${target#*:}"
    done ;;
"systemctl daemon-reload") ;;
"systemctl enable --now doyen@site" | "systemctl start doyen@site") start ;;
"systemctl stop doyen@site" | "systemctl disable --now doyen@site") stop ;;
"systemctl restart doyen@site") stop && start ;;
*) echo "no stand-in for: $0 $*" >&2 && exit 1 ;;
esac
