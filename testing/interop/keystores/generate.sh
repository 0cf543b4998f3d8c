#!/usr/bin/env bash
# Generates the certificates and stores of cases.txt in the current directory, with openssl and
# keytool. Unless a case says otherwise, passwords are "changeit".
set -euo pipefail

P256='ec -pkeyopt ec_paramgen_curve:P-256'
CA='basicConstraints=critical,CA:TRUE'
HOSTS='subjectAltName=DNS:localhost,IP:127.0.0.1'

# No defaults of the system: a certificate has exactly the extensions that are named.
cat > openssl.cnf <<'END'
[req]
distinguished_name = name
string_mask = utf8only
[name]
[ca]
default_ca = dated
[dated]
database = index.txt
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
policy = any
[any]
commonName = supplied
END
export OPENSSL_CONF=$PWD/openssl.cnf
: > index.txt

quiet() { "$@" > last.log 2>&1 || { cat last.log >&2; return 1; }; }
keytool() {
  quiet command keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt "$@"
}

# certificate NAME ISSUER [EXTENSION...] writes NAME.key, NAME.crt and NAME.chain. The issuer "self"
# means self-signed, and no extension means version 1. KEY, SUBJECT, SIGN and DATES override
# the defaults.
# shellcheck disable=SC2086
certificate() {
  local name=$1 issuer=$2 extensions=() signer=(-CA "$2.crt" -CAkey "$2.key")
  shift 2
  if (($#)); then
    printf '%s\n' "$@" > extensions.cnf
    extensions=(-extfile extensions.cnf)
  fi
  quiet openssl req -newkey ${KEY:-$P256} -nodes -keyout "$name.key" -out request.csr -utf8 \
    -subj "${SUBJECT:-/CN=$name}"
  if [[ -n ${DATES:-} ]]; then
    signer=(-cert "$issuer.crt" -keyfile "$issuer.key")
    [[ $issuer != self ]] || signer=(-selfsign -keyfile "$name.key")
    quiet openssl ca -batch -notext -in request.csr "${signer[@]}" $DATES "${extensions[@]}" \
      -out "$name.crt"
  else
    [[ $issuer != self ]] || signer=(-signkey "$name.key")
    quiet openssl x509 -req -in request.csr "${signer[@]}" -days 30 ${SIGN:-} "${extensions[@]}" \
      -out "$name.crt"
  fi
  cp "$name.crt" "$name.chain"
  if [[ -f $issuer.intermediate ]]; then cat "$issuer.chain" >> "$name.chain"; fi
}
root() { certificate "$1" self "${@:2}"; }
intermediate() { certificate "$@" && touch "$1.intermediate"; }

# pkcs12 NAME SOURCE [OPTION...] writes NAME.p12 with the key and the chain of SOURCE.
pkcs12() {
  quiet openssl pkcs12 -export -inkey "$2.key" -in "$2.chain" -out "$1.p12" \
    -passout "pass:${PASSWORD-changeit}" "${@:3}"
}
leaf() { certificate "$@" && pkcs12 "$1" "$1"; }

PAST='-startdate 20200101000000Z -enddate 20210101000000Z'
FUTURE='-startdate 20900101000000Z -enddate 20910101000000Z'

# Versions, trust and paths.
root ca "$CA"
leaf good ca "$HOSTS"
KEY=rsa:2048 leaf rsa ca "$HOSTS"
SUBJECT=/CN=localhost leaf v1 ca
KEY=rsa:2048 root v1-ca
SUBJECT=/CN=localhost KEY=rsa:2048 leaf v1-both v1-ca
SUBJECT=/CN=localhost leaf self-signed self "$CA" subjectKeyIdentifier=hash
SUBJECT=/CN=localhost leaf self-signed-twin self "$CA" subjectKeyIdentifier=hash
SUBJECT=/CN=localhost leaf self-signed-v1 self
DATES=$PAST leaf self-signed-expired self "$HOSTS"
leaf ca-as-leaf ca "$CA" "$HOSTS"
SUBJECT=/CN=ca root twin-ca "$CA"
SUBJECT=/CN=localhost leaf of-twin twin-ca
cat ca.crt twin-ca.crt > twins.pem
SUBJECT=/CN=localhost root localhost-ca "$CA"
SUBJECT=/CN=localhost leaf v1-named-as-ca localhost-ca
SUBJECT=/CN=localhost leaf named-as-ca localhost-ca "$HOSTS" subjectKeyIdentifier=none \
  authorityKeyIdentifier=none
intermediate middle ca "$CA,pathlen:0"
leaf of-middle middle "$HOSTS"
cp of-middle.key incomplete.key && cp of-middle.crt incomplete.chain && pkcs12 incomplete incomplete
intermediate too-deep middle "$CA"
leaf of-too-deep too-deep "$HOSTS"
intermediate not-ca ca basicConstraints=CA:FALSE
leaf of-not-ca not-ca "$HOSTS"
intermediate v1-middle ca
leaf of-v1-middle v1-middle "$HOSTS"
intermediate no-cert-sign ca "$CA" keyUsage=digitalSignature
leaf of-no-cert-sign no-cert-sign "$HOSTS"
intermediate constrained ca "$CA" 'nameConstraints=critical,permitted;DNS:example.org'
leaf of-constrained constrained "$HOSTS"
root plain-root subjectKeyIdentifier=hash
leaf of-plain-root plain-root "$HOSTS"
leaf critical ca "$HOSTS" 1.3.6.1.4.1.99999.1=critical,ASN1:NULL

# Dates.
DATES=$PAST leaf expired ca "$HOSTS"
DATES=$FUTURE leaf early ca "$HOSTS"
DATES=$PAST intermediate expired-middle ca "$CA"
leaf of-expired-middle expired-middle "$HOSTS"
DATES=$PAST root expired-ca "$CA"
leaf of-expired-ca expired-ca "$HOSTS"
DATES=$PAST leaf expired-both expired-ca "$HOSTS"
# A chain that ends with an expired cross-certificate of its trusted CA.
quiet openssl req -new -key ca.key -subj /CN=ca -out request.csr
echo "$CA" > extensions.cnf
# shellcheck disable=SC2086
quiet openssl ca -batch -notext -in request.csr -cert expired-ca.crt -keyfile expired-ca.key $PAST \
  -extfile extensions.cnf -out cross.crt
pkcs12 expired-cross good -certfile cross.crt

# Names.
SUBJECT=/CN=localhost leaf cn-only ca basicConstraints=CA:FALSE
SUBJECT=/CN=localhost leaf cn-and-ip ca subjectAltName=IP:10.0.0.1
SUBJECT=/CN=localhost leaf cn-and-dns ca subjectAltName=DNS:other.example
SUBJECT=/CN=other/CN=localhost leaf cn-last ca
SUBJECT=/CN=localhost/CN=other leaf cn-first ca
SUBJECT=/CN=127.0.0.1 leaf ip-in-cn ca
leaf upper-case ca subjectAltName=DNS:LOCALHOST
leaf star ca 'subjectAltName=DNS:*'
leaf partial-star ca 'subjectAltName=DNS:local*'
SUBJECT='/C=DE/O=Müller, Söhne/OU=a+UID=b/emailAddress=a@b.c/serialNumber=7/DC=org/CN=#x\+y' \
  leaf odd-subject ca "$HOSTS"

# Purposes.
leaf server-only ca "$HOSTS" extendedKeyUsage=serverAuth
leaf client-only ca "$HOSTS" extendedKeyUsage=clientAuth
leaf code-signing ca "$HOSTS" extendedKeyUsage=codeSigning
leaf any-purpose ca "$HOSTS" extendedKeyUsage=anyExtendedKeyUsage
KEY=rsa:2048 leaf no-signing ca "$HOSTS" keyUsage=keyEncipherment
root server-ca "$CA" extendedKeyUsage=serverAuth
leaf of-server-ca server-ca "$HOSTS"

# Keys and signatures.
KEY='ec -pkeyopt ec_paramgen_curve:P-384' leaf p384 ca "$HOSTS"
KEY='ec -pkeyopt ec_paramgen_curve:P-521' root p521-ca "$CA"
KEY='ec -pkeyopt ec_paramgen_curve:P-521' SIGN=-sha512 leaf p521 p521-ca "$HOSTS"
KEY=ed25519 root ed25519-ca "$CA"
KEY=ed25519 leaf ed25519 ed25519-ca "$HOSTS"
KEY=ed448 leaf ed448 ca "$HOSTS"
KEY='rsa-pss -pkeyopt rsa_keygen_bits:2048' leaf rsa-pss ca "$HOSTS"
KEY=rsa:2104 leaf rsa-2104 ca "$HOSTS"
KEY=rsa:1024 leaf rsa-1024 ca "$HOSTS"
KEY=rsa:768 leaf rsa-768 ca "$HOSTS"
KEY=rsa:1024 root rsa-1024-ca "$CA"
leaf of-rsa-1024-ca rsa-1024-ca "$HOSTS"
KEY=rsa:2048 SIGN=-sha1 root rsa-ca "$CA"
leaf of-sha1-root rsa-ca "$HOSTS"
SIGN='-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest' leaf pss-signed rsa-ca "$HOSTS"
SIGN=-md5 leaf md5 rsa-ca "$HOSTS"
SIGN=-sha1 leaf sha1 rsa-ca "$HOSTS"
SIGN=-sha224 leaf sha224 rsa-ca "$HOSTS"

# PKCS12 of openssl.
pkcs12 openssl1 good -legacy
pkcs12 triple-des good -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1
pkcs12 rc2-128 good -legacy -keypbe PBE-SHA1-RC2-128 -certpbe PBE-SHA1-RC2-128
pkcs12 rc4 good -legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC4-40
pkcs12 aes-128 good -keypbe AES-128-CBC -certpbe AES-128-CBC -macalg sha512
pkcs12 sha224-mac good -macalg sha224
pkcs12 one-iteration good -legacy -noiter -nomaciter
pkcs12 no-mac good -nomac
pkcs12 plain-certificates good -certpbe NONE
pkcs12 no-encryption good -keypbe NONE -certpbe NONE
pkcs12 with-ca good -certfile ca.crt -name broker -caname root
PASSWORD='' pkcs12 empty good
PASSWORD='' pkcs12 empty-openssl1 good -legacy
PASSWORD=pässword pkcs12 umlaut good
quiet openssl pkcs12 -export -nokeys -in ca.crt -out unmarked.p12 -passout pass:changeit
head -c 600 good.p12 > truncated.p12

# Stores of keytool.
# convert SOURCE TARGET TYPE [OPTION...]
convert() {
  keytool -importkeystore -srckeystore "$1" -srcstorepass changeit -destkeystore "$2" \
    -deststoretype "$3" -deststorepass changeit "${@:4}"
}
# trust TARGET TYPE [OPTION...]
trust() {
  keytool -importcert -file ca.crt -alias root -keystore "$1" -storetype "$2" -storepass changeit \
    "${@:3}"
}
convert of-middle.p12 keytool.p12 PKCS12
convert good.p12 java8.p12 PKCS12 -J-Dkeystore.pkcs12.legacy
convert of-middle.p12 keytool.jks JKS
convert good.p12 keytool.jceks JCEKS
convert rsa.p12 key-password.jks JKS -srcalias 1 -destkeypass different
# keytool writes PKCS12 with a key password only if it is told that the file is JKS.
cp unmarked.p12 key-password.p12
convert good.p12 key-password.p12 JKS -srcalias 1 -destkeypass different
keytool -genkeypair -keyalg EC -groupname secp256r1 -dname CN=localhost -alias own \
  -keystore generated.jks -storetype JKS -storepass changeit -keypass changeit
trust trust.jks JKS
trust trust.p12 PKCS12
trust open-trust.p12 PKCS12 -J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE \
  -J-Dkeystore.pkcs12.macAlgorithm=NONE
cp trust.jks both.jks && convert good.p12 both.jks JKS
cp trust.p12 both.p12 && convert good.p12 both.p12 PKCS12
leaf second ca "$HOSTS"
pkcs12 named-rsa rsa -name alpha && pkcs12 named-second second -name omega
cp with-ca.p12 several.p12
convert named-rsa.p12 several.p12 PKCS12
convert named-second.p12 several.p12 PKCS12
convert several.p12 several.jks JKS
head -c 300 keytool.jks > truncated.jks
LC_ALL=C sed 's/root/ruut/' trust.jks > tampered.jks

# PEM.
cat good.key good.crt > good.pem
cat good.crt good.key > key-last.pem
cat of-middle.key of-middle.chain > chain.pem
cat good.key second.key good.crt > two-keys.pem
cat second.key good.crt > mismatch.pem
quiet openssl pkcs12 -in with-ca.p12 -passin pass:changeit -nodes -out attributes.pem
quiet openssl rsa -in rsa.key -traditional -out pkcs1.key
pkcs8() { quiet openssl pkcs8 -topk8 -in good.key -passout pass:changeit -out "$@"; }
pkcs8 aes.key
pkcs8 triple-des.key -v1 PBE-SHA1-3DES
pkcs8 openssl1.key -v1 PBE-MD5-DES -provider legacy -provider default
quiet openssl ec -in good.key -aes128 -passout pass:changeit -out traditional.key
sed '2s/./!/' good.key > damaged.key
cat twin-ca.crt p521-ca.crt ca.crt > bundle.pem
sed 's/^/# /' ca.crt | cat - p521-ca.crt > commented.pem
quiet openssl x509 -in ca.crt -outform DER -out ca.der
for file in good.key good.crt good.pem ca.crt; do
  tr '\n' ' ' < "$file" > "spaces-$file"
  sed 's/$/\\n/' "$file" | tr -d '\n' > "escapes-$file"
  sed 's/$/\r/' "$file" > "crlf-$file"
  printf '\xef\xbb\xbf' | cat - "$file" > "bom-$file"
  iconv -t UTF-16 "$file" > "utf16-$file"
done
