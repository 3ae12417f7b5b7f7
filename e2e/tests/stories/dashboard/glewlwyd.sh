#!/bin/bash
# glewlwyd.sh serve | populate REDIRECT_URI...
#
# Runs Glewlwyd, a real OIDC provider, on $ADDRESS. Its files go to the current folder.
set -euo pipefail

url=https://$ADDRESS:4593
webapp=usr/share/glewlwyd/webapp

unpack() {
    for package in glewlwyd glewlwyd-common; do
        dpkg-deb --extract /usr/local/lib/swarmd-tests/$package.deb .
    done

    # The server follows no links out of its folder.
    ln -s /usr/share/javascript /usr/share/nodejs usr/share/
    ln -sf ../templates/config.json $webapp/config.json
    find $webapp -xtype l -delete
    cp -rL $webapp www

    sqlite3 -cmd 'PRAGMA synchronous = OFF' db <usr/share/dbconfig-common/data/glewlwyd/install/sqlite3
    sqlite3 db "UPDATE g_user_module_instance SET gumi_parameters = json_set(gumi_parameters,
        '$.pbkdf2-iterations', 1000, '$.data-format.groups', json('{\"multiple\":true,\"read\":true,\"write\":true}'))"
}

serve() {
    unpack
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=provider -addext "subjectAltName=IP:$ADDRESS" \
        -addext basicConstraints=CA:FALSE -keyout key.pem -out cert.pem 2>/dev/null

    cat >config <<END
port=4593
bind_address="$ADDRESS"
external_url="$url"
api_prefix="api"
login_url="login.html"
log_mode="console"
log_level="DEBUG"
hash_algorithm="SHA512"
use_secure_connection=true
secure_connection_key_file="key.pem"
secure_connection_pem_file="cert.pem"
database={ type="sqlite3"; path="db" }
user_module_path="$PWD/usr/lib/glewlwyd/user"
client_module_path="$PWD/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="$PWD/usr/lib/glewlwyd/scheme"
plugin_module_path="$PWD/usr/lib/glewlwyd/plugin"
static_files_path="$PWD/www/"
static_files_mime_types=(
    { extension=".html"; mime_type="text/html" }, { extension=".css"; mime_type="text/css" },
    { extension=".js"; mime_type="text/javascript" }, { extension=".json"; mime_type="application/json" }
)
END
    exec usr/bin/glewlwyd --config-file=config
}

# call METHOD PATH JQ_ARGUMENTS...
call() {
    jq -n "${@:3}" |
        curl -sS --fail-with-body --noproxy '*' --cacert cert.pem -b cookies -c cookies -X "$1" --json @- "$url/api/$2"
}

# shellcheck disable=SC2016 # The variables are jq's.
populate() {
    call POST auth '{ username: "admin", password: "password" }'
    call POST mod/plugin --arg iss "$url/api/oidc" --rawfile key key.pem --arg cert "$(openssl pkey -in key.pem -pubout)" '{
        module: "oidc", name: "oidc",
        parameters: {
            $iss, $key, $cert, "jwt-type": "rsa", "jwt-key-size": "256",
            "auth-type-code-enabled": true, "pkce-allowed": true, "pkce-required": true,
            claims: [
                { name: "preferred_username", "user-property": "username", mandatory: true },
                { name: "groups", "user-property": "groups", mandatory: true }
            ]
        }
    }'
    call POST client '{
        client_id: "swarm", confidential: true, client_secret: "lab-client-secret", redirect_uri: $ARGS.positional,
        authorization_type: ["code"], token_endpoint_auth_method: ["client_secret_basic"]
    }' --args "$@"

    call POST user '{ username: "ada", password: "lab-password", scope: ["openid"], groups: ["staff", "shop team"] }'
    call POST auth '{ username: "ada", password: "lab-password" }'
    call PUT auth/grant/swarm '{ scope: "openid" }'
}

"$@"
