# shellcheck shell=bash
# The shell functions behind .ci/steps.py. `need_NAME` builds or installs the prerequisite NAME, once per run.
# shellcheck disable=SC2046

# The budget of the release.
RELEASE_BYTES_MAX=98000000
export WEED=${WEED:-$PWD/target/s3/bin/weed}
export NTFY=${NTFY:-$PWD/target/ntfy/bin/ntfy}

need_compiler() {
    [ -n "${NO_BUILD:-}" ] || return 0
    echo "this needs the compiler; run without --no-build"
    return 1
}

need_build() {
    [ -n "${NO_BUILD:-}" ] || build "$1" || return
    use_build "$1"
}

# The incremental cache turns off some of rustc's inlining, so it would give another binary than the one that is shipped.
cargo_optimised() {
    CARGO_INCREMENTAL=0 cargo build --locked --quiet "$@"
}

compile_release() {
    cargo_optimised --release && cp target/release/everpost "$1"
}

release_size() {
    local bytes
    bytes=$(stat -c %s "$OUT/release/everpost") || return
    echo "the release binary has $bytes bytes; the limit is $RELEASE_BYTES_MAX"
    [ "$bytes" -le "$RELEASE_BYTES_MAX" ]
}

compile_generator() {
    cargo_optimised --release --workspace --bin everpost-bench && cp target/release/everpost-bench "$1"
}

# Programs look for the load generator beside the binary.
need_generator() {
    need_build generator && ln -f "$OUT/generator/everpost-bench" "$OUT/release/"
}

compile_fuzzer() {
    debian $(not_installed g++:c++) && .ci/fuzz --build && cp target/gate/examples/fuzzer "$1"
}

compile_campaign() {
    cargo_optimised --profile campaign -p simtests --features simulation --bin sim &&
        cp target/campaign/sim "$1"
}

# need_released COMMIT [release]: builds target/released/everpost-COMMIT[-release] from git history, unless it exists.
need_released() {
    local binary=target/released/everpost-$1${2:+-release} source target=$PWD/target/released/target options=()
    [ ! -x "$binary" ] || return 0
    need_compiler || return
    if ! git cat-file -e "$1^{commit}"; then
        echo "commit $1 is not in this clone; fetch it with \"git fetch --unshallow\""
        return 1
    fi
    # Outside the clone, because cargo merges the configuration of every parent directory.
    source=$(mktemp -d) && git archive "$1" | tar -xm -C "$source" || return
    [ ! -e "$source/.ci/cargo.toml" ] || options+=(--config .ci/cargo.toml)
    [ -z "${2:-}" ] || options+=(--release)
    (cd "$source" && CARGO_INCREMENTAL=0 CARGO_TARGET_DIR=$target cargo build "${options[@]}" --locked --quiet --bin everpost) &&
        mv "$target/${2:-debug}/everpost" "$binary" && rm -r "$source"
}

# debian PACKAGE...: installs these packages, if any.
debian() {
    [ $# -gt 0 ] || return 0
    if [ "$(id -u)" -eq 0 ]; then .ci/install-packages "$@"; else sudo -n .ci/install-packages "$@"; fi
}

# install_once DIRECTORY COMMAND...: runs the command, unless the same command has already filled the directory.
install_once() {
    [ "$(cat "$1/installed-by" 2>/dev/null)" != "${*:2}" ] || return 0
    rm -rf "$1" && "${@:2}" && echo "${*:2}" >"$1/installed-by"
}

# venv DIRECTORY REQUIREMENT...
venv() {
    debian $(python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv) &&
        python3 -m venv "$1" && "$1/bin/pip" install --quiet "${@:2}"
}

# unpack_debian DIRECTORY SUITE PACKAGE...: unpacks packages that cannot be installed, without their dependencies.
unpack_debian() (
    work=$(mktemp -d) || exit
    trap 'rm -rf "$work"' EXIT
    mkdir -p "$work/lists/partial" "$1"
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    echo "deb [signed-by=$keyring] http://deb.debian.org/debian $2 main" >"$work/sources.list"
    options=(-qq -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=-)
    options+=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o Dir::State::Status=/dev/null)
    chmod 755 "$work"
    apt-get "${options[@]}" update && (cd "$work" && apt-get "${options[@]}" download "${@:3}") || exit
    for package in "$work"/*.deb; do
        dpkg-deb --extract "$package" "$1" || exit
    done
    # The tests run them as root, and nobody else should gain that right.
    chmod -R ug-s "$1"
)

# conda_forge DIRECTORY PACKAGE...
conda_forge() {
    install_once "$1" micromamba create --quiet --yes --prefix "./$1" --override-channels --channel conda-forge "${@:2}"
}

# The mail, DNS, LDAP and HTTP programs that the end-to-end programs talk to.
need_peers() {
    need_node && debian $(
        missing_packages
        not_installed fail2ban:fail2ban-regex opendkim:opendkim opendkim-tools:opendkim-genkey \
            rspamd:rspamadm python3-dkim:dkimsign haproxy:haproxy pebble:pebble \
            unbound:unbound bind9-dnsutils:dig bind9-utils:named-checkzone ldnsutils:ldns-signzone socat:socat \
            offlineimap3:offlineimap neomutt:neomutt sieve-connect:sieve-connect gsasl:gsasl msmtp:msmtp \
            rbldnsd:rbldnsd mlmmj:mlmmj-receive bsd-mailx:bsd-mailx php-cli:php \
            slapd:/usr/sbin/slapd ldap-utils:ldapmodify oathtool:oathtool poppler-utils:pdftotext \
            vdirsyncer:vdirsyncer apache2-bin:/usr/sbin/apache2 dovecot-imapd:/usr/lib/dovecot/imap \
            dovecot-lmtpd:/usr/lib/dovecot/lmtp dovecot-pop3d:/usr/lib/dovecot/pop3 strace:strace \
            e2fsprogs:chattr radicale:radicale dovecot-managesieved:/usr/lib/dovecot/managesieve
        /usr/bin/python3 -c 'import nacl' 2>/dev/null || echo python3-nacl
        /usr/bin/python3 -c 'import authres' 2>/dev/null || echo python3-authres
        /usr/bin/python3 -c 'import spf' 2>/dev/null || echo python3-spf
        /usr/bin/python3 -c 'import saml2' 2>/dev/null || echo python3-pysaml2
        not_installed xmlsec1:xmlsec1
        [ -d /usr/share/doc/dovecot-fts-xapian ] || echo dovecot-fts-xapian
    )
}

need_scanners() {
    debian $(not_installed clamav-daemon:clamd clamav-milter:clamav-milter rspamd:rspamd spamd:spamd \
        amavisd-new:amavisd)
}

need_nftables() {
    debian $(not_installed nftables:nft iproute2:ip)
}

need_samba() {
    need_namespace || return
    debian $(
        not_installed samba:/usr/sbin/samba iproute2:ip
        for package in samba-ad-provision samba-dsdb-modules samba-vfs-modules; do
            dpkg -s "$package" >/dev/null 2>&1 || echo "$package"
        done
    )
}

need_promtool() {
    debian $(not_installed prometheus:promtool)
}

need_roundcube() {
    debian $(
        not_installed php-cli:php
        [ -d /usr/share/roundcube/plugins/managesieve ] || echo roundcube-core roundcube-plugins roundcube-sqlite3
    )
}

need_horde() {
    debian $(
        for package in apache2 libapache2-mod-php php-{sqlite3,mbstring} php-horde-{imp,activesync,db,smtp}; do
            dpkg -s "$package" >/dev/null 2>&1 || echo "$package"
        done
        not_installed libwbxml2-utils:xml2wbxml
    )
}

need_synapse() {
    debian $(not_installed jq:jq) && install_once target/synapse venv target/synapse 'matrix-synapse[oidc]==1.167.1'
}

need_deltachat() {
    install_once target/deltachat venv target/deltachat deltachat-rpc-server==2.65.0
}

need_wireguard() {
    debian $(not_installed wireguard-tools:wg-quick wireguard-go:wireguard-go curl:curl)
}

need_sieve() {
    debian $(not_installed dovecot-sieve:sieve-test)
}

need_debootstrap() {
    debian $(not_installed debootstrap:debootstrap dpkg-dev:dpkg-shlibdeps systemd:systemd-analyze iproute2:ip)
}

need_ansible() {
    need_debian_system && debian $(not_installed ansible-core:ansible-playbook openssh-client:ssh)
}

# The system that test machines boot, with the programs that the manual uses.
need_debian_system() {
    local programs=curl,jq,zstd,swaks,libnet-ssleay-perl,perl-openssl-defaults
    need_namespace && need_debootstrap &&
        install_once target/debian-system unshare --mount debootstrap --variant=minbase \
            --include=systemd,dbus,openssh-server,python3-apt,ca-certificates,procps,iproute2,xz-utils,$programs \
            "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" target/debian-system
}

need_namespace() {
    unshare --net --pid --fork --mount-proc true && return
    echo "cannot create network and PID namespaces; run as root"
    return 1
}

need_pytest() {
    debian $(python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv) && install_pytest
}

# pytest, and the programs of the small Internet in node/tests/harness.
need_internet() {
    need_namespace && debian $(
        not_installed bind9:named bind9-dnsutils:dig bind9-utils:dnssec-signzone postfix:postfix nftables:nft \
            sasl2-bin:saslpasswd2 tcpdump:tcpdump iproute2:ip procps:pgrep openssl:openssl pebble:pebble curl:curl \
            dnsmasq-base:dnsmasq
        dpkg -s libsasl2-modules >/dev/null 2>&1 || echo libsasl2-modules
    ) && need_pytest
}

need_browser() {
    need_namespace && debian $(not_installed chromium:chromium chromium-driver:chromedriver) && need_clients
}

# Debian does not package geckodriver.
need_firefox() {
    debian $(not_installed firefox-esr:firefox-esr) &&
        { command -v geckodriver >/dev/null || conda_forge target/geckodriver geckodriver; }
}

# Exim's package conflicts with Postfix's. The program does not start without the user that its package would add.
need_exim() {
    debian $(
        for package in libgnutls-dane0 libidn12 libdb5.3 libnsl2; do
            dpkg -s "$package" >/dev/null 2>&1 || echo "$package"
        done
    ) || return
    id Debian-exim >/dev/null 2>&1 || useradd --system --user-group --shell /usr/sbin/nologin Debian-exim || return
    install_once target/exim unpack_debian target/exim "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" \
        exim4-daemon-light exim4-config
}

# Debian 13's version, which knows Ed25519. The system's own package brings the other dependencies.
need_mail_dkim() {
    debian $(perl -MMail::DKIM -MCrypt::PK::Ed25519 -e 1 2>/dev/null || echo libmail-dkim-perl libcryptx-perl) &&
        install_once target/mail-dkim unpack_debian target/mail-dkim trixie libmail-dkim-perl
}

need_gmime() {
    debian $(/usr/bin/python3 node/tests/peers/mime_parsers.py 2>/dev/null || echo python3-gi gir1.2-gmime-3.0)
}

need_litmus() {
    debian $(not_installed litmus:litmus)
}

need_nextcloudcmd() {
    debian $(not_installed nextcloud-desktop-cmd:nextcloudcmd)
}

# Debian 13's client, with the system that it needs. The tests run it by `chroot`.
need_current_nextcloudcmd() {
    need_namespace && debian $(not_installed debootstrap:debootstrap) &&
        install_once target/nextcloud-system unshare --mount debootstrap --variant=minbase \
            --include=nextcloud-desktop-cmd trixie target/nextcloud-system
}

need_gvfs() {
    need_namespace && debian $(
        not_installed libglib2.0-bin:gio dbus-daemon:dbus-run-session gvfs-backends:/usr/libexec/gvfsd-dav
    )
}

need_libreoffice() {
    need_namespace && debian $(
        [ -e /usr/lib/libreoffice/program/libswlo.so ] || echo libreoffice-writer-nogui
        [ -e /usr/lib/libreoffice/program/libsclo.so ] || echo libreoffice-calc-nogui
        [ -e /usr/lib/libreoffice/share/registry/impress.xcd ] || echo libreoffice-impress-nogui
        /usr/bin/python3 -c 'import uno' 2>/dev/null || echo python3-uno
    )
}

need_proxies() {
    conda_forge target/traefik traefik && debian $(
        not_installed nginx-light:nginx caddy:caddy
        [ -e /usr/lib/nginx/modules/ngx_stream_module.so ] || echo libnginx-mod-stream
    )
}

# Debian 12's rclone cannot send more than 100 requests a second.
need_rclone() {
    need_namespace && conda_forge target/rclone rclone
}

with_rclone() {
    PATH=$PWD/target/rclone/bin:$PATH "$@"
}

need_thunderbird() {
    need_namespace && debian $(not_installed thunderbird:thunderbird)
}

# The mail clients, the OpenID provider and the accessibility checker that Debian does not package.
need_clients() {
    need_node && debian $(not_installed python3-pip:pip3) &&
        install_once target/clients/python pip3 install --quiet --target target/clients/python imapclient==5.0.0 \
            jmapc==0.4.0 authlib==1.10.0 social-auth-core==7.5.0 &&
        install_once target/clients/node_modules npm install --silent --ignore-scripts --prefix target/clients \
            imapflow@2.16.4 jmap-jam@0.13.1 oidc-provider@9.17.0 axe-core@4.14.2
}

with_clients() {
    PYTHONPATH=target/clients/python NODE_PATH=$PWD/target/clients/node_modules "$@"
}

need_schemathesis() {
    install_once target/schemathesis venv target/schemathesis schemathesis==4.32.5
}

need_caldav() {
    install_once target/caldav venv target/caldav caldav==3.7.0 caldav-server-tester==1.7.0 vobject==0.9.15
}

# SeaweedFS, an S3 server that Debian does not package.
need_alpine() {
    debian $(not_installed alpine:alpine)
}

need_ntfy() {
    [ -x "$NTFY" ] || conda_forge target/ntfy ntfy
}

need_s3() {
    [ -x "$WEED" ] || conda_forge target/s3 seaweedfs
}

# Downloads the RustSec database, unless ADVISORY_DB is the absolute path of a clone of it.
check_advisories() (
    if [ -n "${ADVISORY_DB:-}" ]; then
        export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$ADVISORY_DB.insteadOf"
        export GIT_CONFIG_VALUE_0=https://github.com/RustSec/advisory-db
    fi
    # An earlier run's copy may be from another source.
    rm -rf target/advisory-dbs
    PATH=$PATH:$PWD/target/deny/bin cargo-deny --locked --log-level error check advisories
)

need_deny() {
    if command -v cargo-deny >/dev/null; then
        return
    elif command -v micromamba >/dev/null; then
        conda_forge target/deny cargo-deny
    else
        echo 'cargo-deny is missing; install it with "cargo install cargo-deny --locked", or install micromamba'
        return 1
    fi
}

# A base image that needs no registry, with the dependencies of the image and of the Debian package.
base_image() {
    mkdir -p "$1" &&
        unshare --mount debootstrap --variant=minbase --include=ca-certificates,procps,xmlsec1 bookworm "$1/root" &&
        tar -C "$1/root" --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' \
            -cf "$1/base.tar" . && rm -r "$1/root"
}

# The notices need `cargo metadata`, which reads more crates than a build downloads. The steps cannot download them.
need_crates() {
    cargo fetch --locked --quiet
}

# What packaging/release calls.
need_release_tools() {
    need_crates && debian $(not_installed dpkg-dev:dpkg-shlibdeps podman:podman runc:runc) &&
        conda_forge target/release-tools mdbook syft actionlint
}

need_containers() {
    need_namespace && need_release_tools && need_debootstrap &&
        debian $(
            not_installed docker.io:dockerd iptables:iptables curl:curl
            [ -x /usr/lib/podman/netavark ] || echo netavark
            [ -x /usr/lib/podman/aardvark-dns ] || echo aardvark-dns
        ) &&
        conda_forge target/compose docker-compose && install_once target/base-image base_image target/base-image
}

need_kubernetes() {
    debian $(not_installed openssl:openssl) &&
        conda_forge target/kubernetes kubernetes-helm kubernetes-server kubernetes-client etcd
}

# The cross compiler, qemu, and Rust's standard library for arm64. Debian's Rust is too old to supply that library.
need_arm64() {
    local target=aarch64-unknown-linux-gnu
    if [ ! -d "$(rustc --print target-libdir --target $target)" ] && ! rustup target add $target; then
        echo "rustc has no standard library for $target, and rustup could not add it"
        return 1
    fi
    need_crates && debian $(
        not_installed gcc-aarch64-linux-gnu:aarch64-linux-gnu-gcc qemu-user:qemu-aarch64 dpkg-dev:dpkg-shlibdeps
        [ -e /usr/aarch64-linux-gnu/include/stdio.h ] || echo libc6-dev-arm64-cross
    )
}

compile_arm64() {
    need_arm64 &&
        CARGO_TARGET_DIR=$PWD/target/arm64 CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
            cargo build --locked --quiet -p everpost --target aarch64-unknown-linux-gnu &&
        aarch64-linux-gnu-strip -o "$1/everpost" target/arm64/aarch64-unknown-linux-gnu/debug/everpost
}
