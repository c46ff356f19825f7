# shellcheck shell=sh
# Issues this instance's certificate, for the names in SERVICE_TLS_NAMES.
command -v openssl >/dev/null || { echo 'tls needs openssl; install it on the agents or in the image' >&2; exit 127; }
(
    set -e
    umask 077
    cd "$SERVICE_PRIVATE"
    trap 'rm -f authority.pem request.pem openssl.cnf' EXIT
    printf '%s\n' "$TLS_AUTHORITY" >authority.pem
    printf '%s\n' '[req]' distinguished_name=req '[instance]' "subjectAltName=$SERVICE_TLS_NAMES" \
        basicConstraints=CA:FALSE keyUsage=digitalSignature extendedKeyUsage=serverAuth,clientAuth \
        subjectKeyIdentifier=hash authorityKeyIdentifier=keyid >openssl.cnf
    openssl x509 -in authority.pem -out ca.pem
    openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out key.pem
    openssl req -new -config openssl.cnf -key key.pem -subj "/O=$SERVICE_STACK/CN=$SERVICE_NAME-$SERVICE_INDEX" -out request.pem
    openssl x509 -req -in request.pem -CA ca.pem -CAkey authority.pem -set_serial "0x$(openssl rand -hex 16)" -days 3650 \
        -extfile openssl.cnf -extensions instance -out cert.pem
    cat key.pem cert.pem >both.pem
)
[ -s "$SERVICE_PRIVATE/both.pem" ] || exit 1
unset TLS_AUTHORITY
