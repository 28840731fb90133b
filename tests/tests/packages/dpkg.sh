#!/bin/sh
# The life of the Debian package, in a copy-on-write overlay of this system that ends with the script.
set -eux
package=$1 overlay=$2

mount -t tmpfs overlay "$overlay"
cd "$overlay"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
mount --rbind /dev root/dev
mount -t proc proc root/proc
cp "$package" root/doyen.deb

cat >root/steps.sh <<'END'
set -eux
export DOYEN_URL="http://127.0.0.1:$HTTP_PORT" PATH=/usr/sbin:/usr/bin:/sbin:/bin
run_job() { [ "$(doyen submit echo main --context "$1" --set n=1 --wait)" = '{"n":1}' ]; }

# An upgrade keeps the unedited file of a release that had it as a conffile.
mkdir -p /old/DEBIAN /old/etc/doyen
printf 'Package: doyen\nVersion: 0.1\nArchitecture: all\nMaintainer: none\nDescription: old\n' >/old/DEBIAN/control
echo /etc/doyen/1.conf >/old/DEBIAN/conffiles
echo '# old' >/old/etc/doyen/1.conf
dpkg-deb --build /old /old.deb
dpkg --install /old.deb
dpkg --install /doyen.deb
[ "$(cat /etc/doyen/1.conf)" = '# old' ]
dpkg --purge doyen

dpkg --install /doyen.deb
grep -q '^doyen.defaults' /etc/doyen/1.conf
[ -z "$(dpkg --verify doyen | grep -v '^missing .* /usr/share/')" ]
[ "$(stat -c '%U %G %a' /var/lib/doyen)" = "doyen doyen 700" ]
sed -i -e "s/= 8090/= $HTTP_PORT/" -e "s/= 2552/= $CLUSTER_PORT/" /etc/doyen/1.conf
setpriv --reuid doyen --regid doyen --init-groups --reset-env doyen server --config /etc/doyen/1.conf &
server=$!
printf '#!/bin/sh\ncat >&3\n' >echo.sh
doyen upload echo.sh
doyen contexts create before --engine process
run_job before

dpkg --install /doyen.deb
grep -q "= $HTTP_PORT" /etc/doyen/1.conf
run_job before
doyen contexts create after --engine process
run_job after
doyen contexts delete before
doyen contexts delete after
kill "$server"
wait "$server"

dpkg --remove doyen
[ ! -e /usr/bin/doyen ]
[ -f /etc/doyen/1.conf ]
dpkg --purge doyen
[ ! -e /etc/doyen/1.conf ]
[ -s /var/lib/doyen/store/meta.sqlite ]
echo "all steps passed"
END
chroot root sh /steps.sh
