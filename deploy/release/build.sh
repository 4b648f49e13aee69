#!/usr/bin/env bash
# Builds the release archives, the Debian packages, the Helm chart and their checksums. "make dist" runs this script. It
# needs Go, GNU tar, zip and sha256sum. Without helm, it leaves out the chart.
#
#   VERSION     The version to build, such as 0.1.0. The default is the tag of the current commit. An untagged commit
#               gets the newest version in CHANGELOG.md with the suffix -dev.
#   PLATFORMS   The GOOS/GOARCH pairs to build, separated by spaces. The default is all supported platforms.
#   IMAGE       The repository of the container image, which becomes the chart's default. The default is natstomp.
#   DIST        The output directory. The default is dist. Files from an earlier build are removed.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022

go=${GO:-go}
nfpm_package=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0
platforms=${PLATFORMS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64}

version=${VERSION:-$(git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null ||
	sed -nE '/^## [0-9]/{s/^## ([^ ]+).*/\1-dev/p;q}' CHANGELOG.md)}
version=${version#v}
if [[ ! $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$ ]]; then
	echo "invalid version \"$version\": use a version such as 0.1.0 or 0.1.0-rc.1" >&2
	exit 1
fi

mkdir -p "${DIST:-dist}"
dist=$(realpath "${DIST:-dist}")
rm -f "$dist"/natstomp_*.{tar.gz,zip,deb} "$dist"/natstomp-*.tgz "$dist"/checksums.txt
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# build_binary builds a static binary for the current GOOS and GOARCH in the directory $1.
build_binary() {
	CGO_ENABLED=0 "$go" build -trimpath -ldflags "-s -w -X main.version=$version" -o "$1/" ./cmd/natstomp
}

# print_licenses prints the licenses of Go, of the modules that are linked into the binary for the current GOOS and
# GOARCH, and of the web UI's font. These licenses require that a copy accompanies the binary.
print_licenses() {
	local module dir file
	{
		echo "Go $("$go" env GOROOT)"
		CGO_ENABLED=0 "$go" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/natstomp |
			sort -u
	} | while read -r module dir; do
		printf '==== %s ====\n\n' "$module"
		find -H "$dir" -maxdepth 1 -type f \( -iname 'LICEN[SC]E*' -o -iname 'COPYING*' -o -iname 'NOTICE*' \) | sort |
			while read -r file; do
				cat "$file"
				echo
			done
	done
	printf '==== Inter (the font of the web UI) ====\n\n'
	cat connector/internal/admin/page/inter-license.txt
}

# Shell completions and the example configuration are printed by natstomp, so they need a binary that runs here.
build_binary "$work/host"
mkdir -p "$work/common/completions"
for shell in bash zsh fish powershell; do
	"$work/host/natstomp" completion "$shell" >"$work/common/completions/natstomp.${shell/powershell/ps1}"
done
"$work/host/natstomp" config init >"$work/common/natstomp.example.yaml"
cp README.md CHANGELOG.md LICENSE "$work/common"

for platform in $platforms; do
	os=${platform%/*} arch=${platform#*/}
	name=natstomp_${version}_${os}_$arch
	echo "building $name"
	cp -r "$work/common" "$work/$name"
	GOOS=$os GOARCH=$arch build_binary "$work/$name"
	GOOS=$os GOARCH=$arch print_licenses >"$work/$name/THIRD_PARTY_LICENSES"
	if [[ $os == linux ]]; then
		cp deploy/natstomp.service "$work/$name"
		VERSION=$version ARCH=$arch FILES=$work/$name "$go" run "$nfpm_package" package \
			--config deploy/release/nfpm.yaml --packager deb --target "$dist/natstomp_${version}_$arch.deb"
	fi
	if [[ $os == windows ]]; then
		(cd "$work" && zip -qr "$dist/$name.zip" "$name")
	else
		tar -C "$work" --owner=0 --group=0 --numeric-owner --sort=name -czf "$dist/$name.tar.gz" "$name"
	fi
done

if command -v helm >/dev/null; then
	cp -rL deploy/helm/natstomp "$work/chart"
	sed -i "s|^  repository: natstomp$|  repository: ${IMAGE:-natstomp}|" "$work/chart/values.yaml"
	helm package "$work/chart" --version "$version" --app-version "$version" --destination "$dist"
else
	echo "helm is not installed, so the Helm chart is left out" >&2
fi

cd "$dist"
sha256sum natstomp[_-]* | tee checksums.txt
