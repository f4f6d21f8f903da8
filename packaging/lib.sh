# shellcheck shell=bash
# What `release` and `build-deb` share. They set `target`, `profile` and `binary` from their options.

source=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
target=$(uname -m)-unknown-linux-gnu binary='' notices_file=''
missing=()

fail() {
    echo "${0##*/}: $*" >&2
    exit 1
}

# want PROGRAM WHERE: notes a program that is not installed, and where to get it.
want() {
    command -v "$1" >/dev/null || missing+=("$1 ($2)")
}

stop_if_missing() {
    [ ${#missing[@]} -eq 0 ] || fail "install these programs first:$(printf '\n  %s' "${missing[@]}")"
}

# Sets `architecture`, `cpu` and `emulator`, which is empty for this machine's own architecture.
select_target() {
    case $target in
        x86_64-unknown-linux-gnu) architecture=amd64 machine=3e00 ;;
        aarch64-unknown-linux-gnu) architecture=arm64 machine=b700 ;;
        *) fail "cannot build for $target; use x86_64-unknown-linux-gnu or aarch64-unknown-linux-gnu" ;;
    esac
    cpu=${target%%-*} emulator=()
    want python3 "apt install python3"
    [ "$cpu" != "$(uname -m)" ] || return 0
    # The libraries of the cross compiler come before those that the machine may have for that architecture.
    emulator=("qemu-$cpu" -L "/usr/$cpu-linux-gnu" -E "LD_LIBRARY_PATH=/usr/$cpu-linux-gnu/lib")
    want "qemu-$cpu" "apt install qemu-user"
    want "$cpu-linux-gnu-gcc" "apt install gcc-${cpu/_/-}-linux-gnu libc6-dev-$architecture-cross"
}

compile() {
    local options=() folder=${profile/#dev/debug} linker=CARGO_TARGET_${target^^}_LINKER
    if [ ${#emulator[@]} -gt 0 ]; then
        options=(--target "$target") folder=$target/$folder linker=${linker//-/_}
        [ -d "$("${RUSTC:-rustc}" --print target-libdir --target "$target")" ] ||
            fail "rustc has no standard library for $target; run \"rustup target add $target\", or set RUSTC"
        export "$linker=${!linker:-$cpu-linux-gnu-gcc}"
    fi
    (cd "$source" && cargo build --profile "$profile" --locked -p everpost "${options[@]}")
    binary=$(cd "$source" && realpath -e "${CARGO_TARGET_DIR:-target}/$folder/everpost")
}

# Compiles `binary` unless it was given, and sets `version`.
provide_binary() {
    [ -n "$binary" ] || compile
    # The ELF header's e_machine.
    [ "$(od -An -tx1 -j18 -N2 "$binary" 2>/dev/null | tr -d ' ')" = "$machine" ] ||
        fail "$binary is not a program for $target; name its architecture with --target"
    version=$("${emulator[@]}" "$binary" --version) || fail "cannot run $binary"
    [[ $version =~ ^everpost\ ([0-9][0-9A-Za-z.+-]*)$ ]] || fail "$binary is not Everpost: its version is \"$version\""
    version=${BASH_REMATCH[1]}
}

# install_files PREFIX: what both the tarball and the package have. The path is absolute.
install_files() {
    install -D -m 755 "$binary" "$1/bin/everpost"
    "${emulator[@]}" "$binary" generate "$1" >/dev/null
    # The generated units name the path that the binary has now.
    rm -r "${1:?}/lib"
    install -D -m 644 -t "$1/share/everpost" "$source"/packaging/monitoring/*
    install -D -m 644 -t "$1/share/everpost/ansible" "$source"/packaging/ansible/*.yml
    # By name, because a node that was started in the checkout has its secret in these folders.
    (cd "$source/packaging" &&
        cp -r --parents --no-preserve=mode compose/*/compose.yaml compose/node/example.env helm "$1/share/everpost/")
    install -d "$1/share/doc/everpost"
    cp -r --no-preserve=mode "$source"/{README.md,SECURITY.md,docs} "$1/share/doc/everpost/"
    print_notices >"$1/share/doc/everpost/copyright"
}

# Only cargo finds the licence texts of the crates.
print_notices() {
    if [ -n "$notices_file" ]; then
        cat "$notices_file"
    elif command -v cargo >/dev/null; then
        python3 "$source/packaging/third_party.py" notices "$target"
    else
        echo "${0##*/}: warning: without cargo, the package lacks the licence texts of its crates;" \
            "to pass it on to others, add --notices with the release's notices file" >&2
        python3 "$source/packaging/third_party.py" names "$target"
    fi
}
