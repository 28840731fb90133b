#!/bin/sh
# Makes a network namespace the host NAME with what the page asks for, and keeps it until it is killed.
# It needs a mount namespace of its own: there, changes to the system's folders stay in memory.
set -eu
name=$1
umask 022
mkdir "$LAB/$name" && mount -t tmpfs -o mode=755 none "$LAB/$name" && cd "$LAB/$name"
for folder in /etc /home /opt /root /usr/local /var; do
    mkdir -p "upper$folder" "work$folder"
    mount -t overlay none -o "lowerdir=$folder,upperdir=$PWD/upper$folder,workdir=$PWD/work$folder" $folder
done
echo "$name" >/proc/sys/kernel/hostname
echo "$name" | md5sum | cut -c-32 >/etc/machine-id
cp "$LAB/hosts" /etc/hosts
case $name in
# As Debian's installer writes it.
[abc].example.org) sed "s/^.* $name\$/127.0.1.1 $name ${name%%.*}/" "$LAB/hosts" >/etc/hosts ;;
esac

mkdir -p /etc/doyen /opt/pyspark /usr/local/share/doyen/jvm
touch /usr/local/bin/doyen
mount --bind "$PROGRAM" /usr/local/bin/doyen
# The tests' own Python may lie where the jobs' account cannot read it.
python3 -m venv --without-pip /opt/pyspark
mount --bind -o ro "$PYSPARK"/lib/python*/site-packages /opt/pyspark/lib/python*/site-packages
mount --bind -o ro "$JOB_API" /usr/local/share/doyen/jvm
install -D -m 644 "$RULES" /usr/local/share/doyen/deploy/prometheus-rules.yml
[ -e /usr/local/bin/promtool ] || ln -s "$PROMTOOL" /usr/local/bin/promtool
for tool in ssh scp systemctl; do
    install "$LAB/stand-ins.sh" /usr/local/bin/$tool
done

if [ "$name" = db.example.org ]; then
    id postgres || useradd --system postgres
    ln -sf "$POSTGRES/psql" "$POSTGRES/createdb" /usr/local/bin/
    install -d -o postgres data
    mount -t tmpfs none /run && install -d -o postgres /run/postgresql
    runuser -u postgres -- "$POSTGRES/initdb" --no-sync --locale=C --auth-local=peer --auth-host=reject data
    grep -o 'hostssl [^`]*' "$PAGE" >>data/pg_hba.conf
    openssl req -x509 -nodes -subj /CN=ca -keyout ca.key -out "$LAB/db-ca.crt"
    openssl req -x509 -nodes -subj /CN=db -keyout data/server.key -out data/server.crt -CA "$LAB/db-ca.crt" \
        -CAkey ca.key -addext "subjectAltName=DNS:$name" -addext basicConstraints=CA:FALSE
    chown postgres data/server.key
    runuser -u postgres -- "$POSTGRES/pg_ctl" start -D data -o "-l -h $name"
fi
echo $$ >"$LAB/$name.new" && mv "$LAB/$name.new" "$LAB/$name.pid"
exec sleep 3600
