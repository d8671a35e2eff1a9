#!/bin/bash
# Makes the certificates of tls_kinds.rs, which the library rcgen cannot. Needs OpenSSL 3.0 or 3.1, whose `x509 -req`
# makes version 1. Each file has a certificate and its key, which protects nothing.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d); trap 'rm -r "$work"' EXIT
names=subjectAltName=IP:127.0.0.1
key() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$1" -out "$work/key"; }
save() { cat "$work/cert" "$work/key" >"$1.pem"; }
authority() { # file, curve, name
  key "$2"
  openssl req -x509 -key "$work/key" -days 36500 -subj "/CN=$3" -config /dev/null -addext $names \
    -addext basicConstraints=critical,CA:TRUE -out "$work/cert"
  save "$1"
}
leaf() { # file, curve, authority, options of `openssl x509`
  key "$2"
  openssl req -new -key "$work/key" -subj "/CN=$1" |
    openssl x509 -req -CA "$3.pem" -CAkey "$3.pem" -days 36500 "${@:4}" -out "$work/cert"
  save "$1"
}
echo $names >"$work/leaf"
printf '%s\nbasicConstraints=CA:TRUE\n' $names >"$work/marked"
authority ca P-256 ca
authority namesake P-256 ca
authority ca-p521 P-521 ca-p521
leaf p521 P-521 ca -extfile "$work/leaf"
leaf below-p521 P-384 ca-p521 -extfile "$work/leaf"
leaf sha512 P-256 ca -sha512 -extfile "$work/leaf"
leaf sha1 P-256 ca -sha1 -extfile "$work/leaf"
leaf marked P-256 ca -extfile "$work/marked"
leaf version1 P-256 ca
leaf version1-forged P-256 namesake
leaf bare-key P-256 ca -extfile "$work/leaf"
{ cat "$work/cert"; openssl ec -no_public -in "$work/key"; } >bare-key.pem
: >"$work/index"
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=%s\ndefault_md=sha256\n' "$work/index" >"$work/config"
ca() { openssl ca -config "$work/config" -cert ca.pem -keyfile ca.pem "$@"; }
ca -gencrl -crldays 36500 -out none-revoked.crl
ca -revoke version1.pem
ca -gencrl -crldays 36500 -out version1-revoked.crl
