#!/bin/sh
# Prepares this host, checks it, and starts the server of /etc/doyen/site/site.conf. Run it as root, as
# often as you like.
set -eu
umask 022

# The unit doyen@site reads this file.
config=/etc/doyen/site.conf line='include required("site/site.conf")'
[ -e $config ] || echo "$line" >$config
grep -qxF "$line" $config || { echo "$config belongs to another server: rename it" >&2 && exit 1; }

id doyen-jobs >/dev/null 2>&1 || useradd --system --user-group --create-home --shell /bin/false doyen-jobs
install -d -m 711 /var/lib/doyen-site

unit=/etc/systemd/system/doyen@site.service.d
mkdir -p $unit
[ -e $unit/init.conf ] || cat >$unit/init.conf <<END
[Service]
# Only root can run jobs under another account.
User=root
# /var/lib/doyen stays with the user doyen.
StateDirectory=
END

doyen doctor --config $config --ca-file /etc/doyen/site/ca.crt ||
    { echo "The server on $(uname -n) was not started: correct what has failed above." >&2 && exit 1; }
systemctl daemon-reload
systemctl enable --now doyen@site
