#!/bin/sh
# Writes NAME.crt and NAME.key for each way in which a certificate for 127.0.0.1 can be unusable.
set -eu
EC='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
NAME=subjectAltName=IP:127.0.0.1 CA=basicConstraints=critical,CA:TRUE
PAST='-startdate 20190101000000Z -enddate 20200101000000Z'
: >index
printf '%s\n' '[ca]' default_ca=own '[own]' database=index new_certs_dir=. serial=serial default_md=sha256 \
    default_days=30 policy=any '[any]' commonName=supplied '[req]' distinguished_name=any >openssl.cnf
export OPENSSL_CONF=openssl.cnf

self_signed() { # NAME FLAGS...
    name=$1 && shift
    openssl req -x509 -nodes -subj "/CN=$name" -keyout "$name.key" -out "$name.crt" "$@"
}
issue() { # NAME ISSUER EXTENSIONS FLAGS...
    name=$1 issuer=$2
    printf '%s\n' $3 >extensions && shift 3
    openssl req -new $EC -nodes -subj "/CN=$name" -keyout "$name.key" -out request
    openssl ca -batch -notext -create_serial -cert "$issuer.crt" -keyfile "$issuer.key" -extfile extensions \
        -in request -out "$name.crt" "$@"
}
below() { # NAME, and the EXTENSIONS and FLAGS of its intermediate
    leaf=$1 && shift
    issue "$leaf-issuer" ca "$@"
    issue "$leaf" "$leaf-issuer" $NAME
    cat "$leaf-issuer.crt" >>"$leaf.crt"
}
variant() { cp good.crt "$1.crt" && cp good.key "$1.key"; }

self_signed ca $EC -addext $CA
self_signed other $EC -addext $CA
self_signed twin $EC -addext $CA -subj /CN=ca
cat ca.crt other.crt >both.crt
issue good ca $NAME
issue soon ca $NAME -days 2
below chained $CA && cat ca.crt >>chained.crt

variant missing && rm missing.crt
variant der && openssl x509 -in good.crt -outform der -out der.crt
variant truncated && head -3 good.crt >truncated.crt
variant encrypted && openssl pkey -in good.key -aes128 -passout pass:secret -out encrypted.key
variant other-key && cp ca.key other-key.key
variant reversed && cat ca.crt good.crt >reversed.crt
self_signed weak -newkey rsa:1024 -addext $NAME
# OpenSSL before 3.2 lacks the flag, and does not need it.
self_signed version-1 $EC -x509v1 || self_signed version-1 $EC
issue expired ca $NAME $PAST
issue early ca $NAME -startdate 22000101000000Z -enddate 22010101000000Z
issue critical ca "$NAME 1.2.3.4=critical,ASN1:NULL"

self_signed authority $EC -addext $CA -addext $NAME
issue nameless ca basicConstraints=CA:FALSE
issue wrong-name ca subjectAltName=DNS:another.example
issue client-only ca "$NAME extendedKeyUsage=clientAuth"
issue server-only ca "$NAME extendedKeyUsage=serverAuth"
issue no-signing ca "$NAME keyUsage=keyAgreement"
issue sha-1 ca $NAME -md sha1
issue stranger other $NAME
issue namesake twin $NAME
issue unchained chained-issuer $NAME
below old-issuer $CA $PAST
below no-issuer basicConstraints=CA:FALSE
below excluded "$CA nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0"
