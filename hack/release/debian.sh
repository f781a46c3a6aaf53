#!/bin/sh
# Unpack Debian packages and their dependencies into a new directory:
#
#   hack/release/debian.sh SUITE DIR PACKAGE…
#
# Nothing is installed. apt resolves dependencies against an empty system, so the result does not
# depend on the host. The downloaded packages are kept in DIR.debs. Each download may take
# DOWNLOAD_SECONDS, which is 600 by default.
set -eu

suite=$1
root=$(realpath -m "$2")
work=$root.debs
shift 2
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' |
    grep -m 1 '/debian/$' || echo https://deb.debian.org/debian/)}

apt() {
    timeout --foreground --verbose "${DOWNLOAD_SECONDS:-600}" \
        apt-get -qq -o Dir::State="$work" -o Dir::State::status="$work/status" \
        -o Dir::Cache="$work" -o Dir::Etc::SourceList="$work/sources.list" \
        -o Dir::Etc::SourceParts=/dev/null -o APT::Sandbox::User=root -o Acquire::Retries=2 "$@"
}

rm -rf "$root" "$work"
mkdir -p "$work/lists/partial" "$work/archives/partial"
: >"$work/status"
options="[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg check-valid-until=no]"
echo "deb $options $mirror $suite main" >"$work/sources.list"
if [ "$suite" != sid ]; then # sid has no separate security suite
    fixes=$(echo "$mirror" | sed 's,/debian\b,/debian-security,')
    echo "deb $options $fixes $suite-security main" >>"$work/sources.list"
fi
apt update
apt --yes --no-install-recommends --download-only install "$@"

for directory in bin sbin lib lib64; do # merged /usr, as in Debian 12 and later
    mkdir -p "$root/usr/$directory"
    ln -s "usr/$directory" "$root/$directory"
done
mkdir -p "$root/dev" "$root/proc" "$root/tmp"
for package in "$work"/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -C "$root" -x --keep-directory-symlink --no-same-owner
done
