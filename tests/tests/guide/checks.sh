# What pages.py runs after the commands of a section, in the same shell.
# `before PAGE` runs before the server of that page starts.

## guide/start.md: Install
DEV=~/.local/share/doyen/dev
install -d -m 700 $DEV
ln -s "$JOB_API" $DEV/jvm
ln -s "$JOB_API" $DEV/../jvm
printf '%s\n' 'doyen.defaults = "0.6"' "$SHORT_RUN" >doyen.conf
apply_all
# The reader's first terminal, with the settings of all pages.
doyen() {
  unset -f doyen
  doyen "$@" --config doyen.conf >dev.out &
  SERVER=$!
  until [ -s dev.out ]; do kill -0 $SERVER; sleep 0.1; done
  cat dev.out
}

## before concepts.md
# A run that takes a warm JVM makes the server warm up another, which costs more than a cold start.
echo 'doyen.spares.warm.applications = 0' >>doyen.conf
kill -HUP "$(cat $DEV/server.lock)"
until grep -q config-reloaded $DEV/server.log; do sleep 0.1; done

## guide/schedule.md: Survive the scheduler's restart
[ "$(doyen jobs | grep -c load-2026-01-31)" = 2 ]
[ "$(doyen logs --stdout "$job")" = 'loaded 2 orders of 2026-01-31' ]

## guide/schedule.md: Add it to cron
code=0
env -i sh -c "$(cut -d' ' -f6- nightly.cron)" || code=$?
[ $code = 10 ]
grep -q 'no orders for' nightly.log

## operations/secured-site.md: Write the site
# The next section with a wrong password, in a shell like the reader's, which goes on after a failure.
echo wrong >site/common/postgres-password
code=0
timeout 60 bash -c "$(python3 "$PAGES" commands 'operations/secured-site.md: Start the servers')" >failed 2>&1 || code=$?
cat failed; [ $code = 1 ]
grep -q '^FAIL.*password' failed
[ "$(tail -2 failed | grep -c 'a.example.org')" = 2 ]
ssh root@b.example.org test ! -e /etc/doyen/site
cp db-password site/common/postgres-password

## operations/secured-site.md: Start the servers
up() { until [ "$(doyen members | grep -c ':2552 .* Up')" = $1 ]; do sleep 1; done; }
status() { curl -s -o /dev/null -w '%{http_code}' --cacert site/common/ca.crt "$@"; }
up 3
for host in $HOSTS; do
  [ "$(status https://$host:8090/jobs)" = 401 ]
  [ "$(status https://$host:8090/metrics)" = 401 ]
  [ "$(status http://$host:8090/jobs)" = 400 ]
  curl -sf --cacert site/common/ca.crt https://$host:8090/readyz >ready
  cat ready; [ "$(grep -ciE 'administrator|TLS|authentication' ready)" = 0 ]
done
ssh root@a.example.org doyen doctor --config /etc/doyen/site/site.conf --ca-file /etc/doyen/site/ca.crt >report
[ "$(grep -c '^ok .*accepts connections with TLS' report)" = 2 ]

## operations/secured-site.md: Run Spark
grep -q 4950 page.out
for host in $HOSTS; do
  link=https://$host:8090/console/spark/${UI##*/}
  [ "$(status $link)" = 401 ]
  curl -sfL --cacert site/common/ca.crt -u admin:$(cat site/admin.token) $link >ui
  grep -q 'Spark Jobs' ui
done
printf '#!/bin/sh\necho \\"$(id -un; cat /etc/doyen/site/postgres-password 2>&1)\\" >&3\n' >who.sh
doyen upload who.sh
doyen contexts create plain --engine process
[ "$(doyen submit who main --context plain --wait)" = \
  '"doyen-jobs cat: /etc/doyen/site/postgres-password: Permission denied"' ]

## operations/secured-site.md: Add users
for host in $HOSTS; do
  [ "$(doyen contexts --url https://$host:8090 --token-file ann.token --json)" = '[]' ]
done
doyen contexts create etl --engine process --token-file ann.token

## operations/secured-site.md: A user leaves
for host in $HOSTS; do
  until [ "$(status -u ann:$(cat ann.token) https://$host:8090/jobs)" = 401 ]; do sleep 1; done
done

## operations/secured-site.md: Add a host
up 4
# New contexts go to the hosts that have the fewest.
for number in 1 2 3; do doyen contexts create moving-$number --engine process --set doyen.restart.policy=on-failure; done
doyen drain d.example.org --dry-run >before; grep moving- before

## operations/secured-site.md: Retire a host
up 3
doyen members >members; [ "$(grep -c d.example.org members)" = 0 ]
ssh root@d.example.org test ! -e /etc/doyen/site
for host in $HOSTS; do ssh root@$host cmp /etc/doyen/site/servers.conf $PWD/site/common/servers.conf; done
until [ "$(doyen contexts | grep -c 'moving-.*RUNNING')" = 3 ]; do sleep 1; done
for number in 1 2 3; do doyen contexts delete moving-$number; done

## operations/secured-site.md: Renew the certificates
[ ! -e site/hosts/d.example.org ]
presented() { openssl s_client -connect $1:8090 </dev/null 2>/dev/null | openssl x509; }
for host in $HOSTS; do
  until [ "$(presented $host)" = "$(cat site/hosts/$host/host.crt)" ]; do sleep 1; done
done

## operations/secured-site.md: Next steps
doyen contexts delete plain

## guide/monitor.md: Give Prometheus a token
code=0
doyen jobs --token-file prometheus/doyen.token || code=$?
[ $code = 77 ]

## operations/backup.md: Rehearse a restore
[ "$(stat -c %a monday.backup)" = 600 ]
cmp rehearsal-tokens site/common/tokens

## operations/backup.md: Restore
up 3
[ "$(doyen data download "$proof")" = north,30 ]
databases="SELECT DISTINCT datname FROM pg_stat_activity WHERE usename = 'doyen'"
[ "$(ssh root@db.example.org runuser -u postgres -- psql -At <<<"$databases")" = doyen_restored ]
until doyen contexts | grep 'first.*RUNNING'; do sleep 1; done

## operations/backup.md: Repair
[ "$(grep -c '^Repaired the site' page.out)" = 2 ]
up 3
[ "$(doyen data download "$proof")" = north,30 ]

## operations/running.md: Reload
until grep -q config-reloaded server.log; do sleep 0.1; done

## before operations/security.md
log_in admin --permissions '*'

## operations/authentication.md: Tokens
until [ "$(curl -s -o /dev/null -w '%{http_code}' -u etl:$TOKEN localhost:8090/jobs)" = 401 ]; do sleep 0.1; done

## operations/authentication.md: Tokens in the store
[ "$(curl -s -o /dev/null -w '%{http_code}' -u etl:$TOKEN localhost:8090/jobs)" = 401 ]

## operations/authentication.md: Shiro and LDAP
sed -e '/userDnTemplate/{r filters.ini' -e 'd}' shiro.ini >uid.ini
for file in shiro.ini uid.ini; do
  doyen config check --config block.conf --set access-control.shiro.config.path=$file
done

## before operations/permissions.md
log_in admin --permissions '*'
unset DOYEN_TOKEN

## operations/permissions.md
until doyen contexts --token-file bob.token; do sleep 0.1; done

## operations/permissions.md: Handing over
doyen contexts show etl --json --token-file bob.token | grep role:analysts

## before operations/quotas.md
log_in ann --permissions jobs,contexts --roles analysts

## before operations/spares.md
echo 'doyen.spares.small.size = 1' >>site.conf

## operations/spares.md: Watch and change a pool
until curl -fsS localhost:8090/spares | grep READY; do sleep 0.2; done
[ "$(doyen contexts --json)" = '[]' ]

## operations/contexts.md
until doyen contexts | grep 'reports.*RUNNING'; do sleep 0.1; done

## before operations/troubleshooting.md
printf 'doyen.stop-drivers = false\ndoyen.spares.left.size = 1\n' >>site.conf

## operations/troubleshooting.md
until curl -fsS localhost:8090/spares | grep READY; do sleep 0.2; done
doyen contexts create etl --set num-cpu-cores=1
stop_server
echo 'doyen.spares.left.size = 0' >>site.conf
start_server

## operations/troubleshooting.md: Processes remain after the servers stop
until [ "$(curl -fsS localhost:8090/spares)" = '[]' ]; do sleep 0.2; done
for lock in data/drivers/*/*lock; do flock -w 10 $lock true; done

## before simulation/index.md
# A debug build is slow, so each range is cut to its first two seeds. The pages show what a terminal does: both streams.
EXIT_CODE=0
doyen-sim() {
  local words=() word code=0
  for word; do
    if [[ $word =~ ^([0-9]+)\.\.[0-9]+00$ ]]; then word=${BASH_REMATCH[1]}..$((BASH_REMATCH[1] + 2)); fi
    words+=("$word")
  done
  command doyen-sim "${words[@]}" 2>&1 || code=$?
  [ $code = $EXIT_CODE ]
}
ln -s "$CHECKOUT/tests" tests

## simulation/index.md: Test your configuration
grep -q 'stable-after' out/summary.json
grep -q '<testsuite' out/junit.xml

## simulation/index.md: Split a long run
grep -q '"seeds": *2,' merged/summary.json

## before simulation/debugging.md
EXIT_CODE=1

## simulation/debugging.md: Draw it
grep -q left-out small.html
EXIT_CODE=0

## simulation/suite.md
doyen-sim replay 1 --suite livy.toml --print >livy-1.toml
grep -q create-batch livy-1.toml
