#!/bin/sh
# Build a standalone executable. Usage, as root on Debian: hack/release/binary.sh TARGET
#
# The build uses Debian 11, so the executable requires glibc 2.31 or later (RHEL 9 has 2.34).
set -eu

target=$(realpath -m "$1")
cd "$(dirname "$0")/../.."
root=$PWD/.cache/debian-11
PYTHON=${PYTHON:-python3}

if [ ! -e "$root/opt/builder" ]; then
    hack/release/debian.sh bullseye "$root" python3.9 libpython3.9 python3-distutils \
        binutils libc-bin libstdc++6 bash
    chroot "$root" /sbin/ldconfig
    timeout --foreground --verbose 600 \
        "$PYTHON" -m pip --disable-pip-version-check --quiet install --target "$root/opt/partial" \
        --no-compile --no-deps --python-version 3.9 --only-binary :all: -r hack/release/pyinstaller.txt
    mv "$root/opt/partial" "$root/opt/builder"
fi
rm -rf "$root/build"
mkdir "$root/build"
"$PYTHON" -m hack.release.packages "$root/build/memqos" 3.9
cp cli/memqos_cli/__main__.py "$root/build/memqos"

# Use a private mount namespace, so that the mounts disappear when the command exits.
unshare --mount sh -euc '
    mount --bind /dev "$1/dev"
    mount -t proc proc "$1/proc"
    exec env -i PATH=/usr/bin:/usr/sbin HOME=/tmp LANG=C.UTF-8 PYTHONHASHSEED=0 \
        PYTHONPATH=/opt/builder:/build/memqos SOURCE_DATE_EPOCH="$2" chroot "$1" \
        python3.9 -m PyInstaller --log-level ERROR --onefile --name memqos \
        --distpath /build/dist --workpath /build/work --specpath /build \
        --collect-submodules memqos --collect-submodules memqos_cli --collect-data memqos \
        --collect-data celpy --collect-all tzdata \
        /build/memqos/__main__.py
' sh "$root" "${SOURCE_DATE_EPOCH:-315532800}"
mkdir -p "$(dirname "$target")"
cp "$root/build/dist/memqos" "$target"
