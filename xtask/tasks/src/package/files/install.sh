#!/bin/sh
# Installs or upgrades Doyen from the unpacked tarball.
set -eu

usage() {
    cat <<'END'
Usage: install.sh [--prefix DIR] [--files-only]

Copies Doyen below DIR (default /usr/local). Unless --files-only is given, it needs root and also
creates what is missing of the user doyen, /var/lib/doyen and /etc/doyen/1.conf.
It starts and stops nothing, and is safe while servers and contexts run.
END
}

fail() {
    echo "install.sh: $1" >&2
    exit 2
}

prefix=/usr/local
files_only=false
while [ $# -gt 0 ]; do
    case $1 in
    --prefix) prefix=${2-} && shift $(($# > 1 ? 1 : 0)) ;;
    --prefix=*) prefix=${1#*=} ;;
    --files-only) files_only=true ;;
    -h | --help) usage && exit 0 ;;
    *) fail "unknown argument $1; see --help" ;;
    esac
    shift
done
# The prefix is written into the unit and the monit file, which split at spaces.
case $prefix in
"" | [!/]* | *[!A-Za-z0-9/._+-]*) fail "--prefix needs an absolute path of letters, digits and ._+-" ;;
esac
$files_only || [ "$(id -u)" = 0 ] || fail "run this as root, or with --files-only --prefix DIR"

cd "$(dirname "$0")"
bin/doyen version >/dev/null || fail "the program does not run on this system; build the package here"
umask 022

# Each file is replaced by a rename, and the programs last: a server may be restarted at any
# moment, and must find either the old program or the whole new one.
find share lib bin -type f | while IFS= read -r file; do
    target=$prefix/$file
    mkdir -p "${target%/*}"
    case $file in
    *.service | *.monitrc) sed "s|/usr/local/bin/|$prefix/bin/|" "$file" >"$target.new" ;;
    *) cp "$file" "$target.new" ;;
    esac
    if [ -x "$file" ]; then chmod 755 "$target.new"; else chmod 644 "$target.new"; fi
    mv -f "$target.new" "$target"
done

if ! $files_only; then
    id doyen >/dev/null 2>&1 ||
        useradd --system --user-group --home-dir /var/lib/doyen --shell /usr/sbin/nologin doyen
    [ -e /var/lib/doyen ] || install -d -m 0700 -o doyen -g "$(id -g doyen)" /var/lib/doyen
    [ -e /etc/doyen/1.conf ] || install -D -m 0644 share/doyen/deploy/doyen.conf /etc/doyen/1.conf
    if [ -d /run/systemd/system ]; then
        # systemd finds units below /usr/local and /usr by itself.
        case $prefix in
        /usr/local | /usr) ;;
        *) systemctl link "$prefix/lib/systemd/system/doyen@.service" ;;
        esac
        systemctl daemon-reload
    fi
fi

echo "Doyen is installed in $prefix. No server was started or restarted."
echo "Next: $prefix/share/doc/doyen/README"
