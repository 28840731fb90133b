#!/bin/sh
# Runs HAProxy with ../haproxy.cfg, changed only in its addresses.
set -eu

sed -e 's/bind 127.0.0.1:8090/bind 0.0.0.0:8090/' -e '/^  server /d' /site/haproxy.cfg >/tmp/haproxy.cfg
cat >>/tmp/haproxy.cfg <<'END'
  # A container that is started again may have another address.
  server doyen1 doyen1:8090 resolvers docker init-addr libc,none
  server doyen2 doyen2:8090 resolvers docker init-addr libc,none
  server doyen3 doyen3:8090 resolvers docker init-addr libc,none

resolvers docker
  parse-resolv-conf
END
exec haproxy -db -f /tmp/haproxy.cfg
