# Publishes a GitHub release, the container image and the Helm chart for a tag such as v0.1.0. CONTRIBUTING.md describes
# the release steps.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  deploy-test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      # The runner comes with Docker, kind, kubectl and helm.
      - run: kind create cluster --wait 5m
      - run: make deploy-test
        env:
          DEPLOY_DOCKER_HOST: unix:///var/run/docker.sock
          DEPLOY_KUBE_CONTEXT: kind-kind
          DEPLOY_PUSH: kind load docker-image
      - if: failure()
        run: tar -czSf failures.tar.gz -C .build failures
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: deploy-test-failures
          path: failures.tar.gz

  release:
    needs: [ci, deploy-test]
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false

      - name: Check that Go is the toolchain of go.mod
        run: grep -Fx "toolchain $(go env GOVERSION)" go.mod

      - run: make vulncheck

      - name: Take the release notes from the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" \
            '/^## / { inside = $2 == version && !/unreleased/; next } inside' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          if [[ ! -s $RUNNER_TEMP/notes.md ]]; then
            echo "CHANGELOG.md has no dated section for $GITHUB_REF_NAME" >&2
            exit 1
          fi

      - name: Name the image
        run: echo "IMAGE=${REGISTRY:?the repository variable is not set}/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"

      - name: Test the Helm chart
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends prometheus
          make helm-test

      - run: make dist VERSION="$GITHUB_REF_NAME"

      - name: Install the Debian package and send a message through the service
        run: |
          sudo apt-get install -y ./dist/natstomp_*_amd64.deb
          natstomp health
          natstomp pub /queue/orders 'one coffee'
          test "$(natstomp sub /queue/orders --count 1)" = 'one coffee'

      - name: Publish the image and the Helm chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg VERSION="$version" --tag "$IMAGE:$version" .
          docker run --rm "$IMAGE:$version" version
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$IMAGE:$version"
          helm push "dist/natstomp-$version.tgz" "oci://${IMAGE%/*}/charts"

      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "$GITHUB_REF_NAME" --notes-file "$RUNNER_TEMP/notes.md" \
            --prerelease=${{ contains(github.ref_name, '-') }}

  docs:
    needs: release
    if: ${{ !contains(github.ref_name, '-') }} # A prerelease does not replace the site.
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      id-token: write
      pages: write
    environment: github-pages
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - run: make docs
      - uses: actions/upload-pages-artifact@v4
        with:
          path: .build/site
      - uses: actions/deploy-pages@v4
