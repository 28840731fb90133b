# The server of the part `operate`: one host, the engine `process`, and the file site.conf.

new_site() {
  cd "$(mktemp -d "$LAB/XXX")"
  unset DOYEN_TOKEN
  cat >site.conf <<END
doyen.defaults = "0.6"
doyen.data-dir = data
doyen.engine = process
doyen.stop-drivers = true
END
}
start_server() {
  doyen server --config site.conf 2>>server.log &
  SERVER=$!
  until curl -fs -o /dev/null localhost:8090/readyz; do
    kill -0 $SERVER || { cat server.log >&2; exit 1; }
    sleep 0.1
  done
}
stop_server() { kill $SERVER; wait $SERVER; }
# Turns logins on, and logs in as this user with the further flags of the token.
log_in() {
  DOYEN_TOKEN=$(doyen token create "$@" --file tokens)
  export DOYEN_TOKEN
  echo 'doyen.token-file = tokens' >>site.conf
}

# The marks of a block of settings. The part `user` has its server's file in CONFIG.
hocon() { grep -v ^doyen.engine "${CONFIG:-site.conf}" >block.conf; continued "$1"; }
continued() {
  printf %s "$1" >>block.conf
  doyen config check --skip-host-checks --json --config block.conf | python3 -c '
import json, sys
report = json.load(sys.stdin)
flaws = report["errors"] + report["unknown"] + report["without_effect"]
assert not flaws, flaws'
}
applied() { printf %s "$1" >>site.conf; stop_server; start_server; }
