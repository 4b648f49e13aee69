# The Debian package. build.sh sets the variables. FILES is the directory with the contents of the Linux archive.
name: natstomp
version: ${VERSION}
arch: ${ARCH}
section: net
priority: optional
maintainer: The natstomp authors
homepage: https://github.com/natstomp/natstomp
license: Apache-2.0
description: |
  STOMP message broker built on NATS
  natstomp provides work queues, publish/subscribe and request/reply to STOMP
  clients over TCP, TLS and WebSocket. It includes a NATS server and a web UI.
depends:
  - init-system-helpers
  - procps  # The unit reloads with /bin/kill.
recommends:
  - ca-certificates
contents:
  - {src: "${FILES}/natstomp", dst: /usr/bin/natstomp, expand: true}
  - {src: "${FILES}/natstomp.service", dst: /lib/systemd/system/natstomp.service, expand: true}
  - {src: "${FILES}/natstomp.example.yaml", dst: /etc/natstomp/natstomp.yaml, type: config|noreplace, expand: true}
  - {src: "${FILES}/completions/natstomp.bash", dst: /usr/share/bash-completion/completions/natstomp, expand: true}
  - {src: "${FILES}/completions/natstomp.zsh", dst: /usr/share/zsh/vendor-completions/_natstomp, expand: true}
  - {src: "${FILES}/completions/natstomp.fish", dst: /usr/share/fish/vendor_completions.d/natstomp.fish, expand: true}
  - {src: "${FILES}/CHANGELOG.md", dst: /usr/share/doc/natstomp/CHANGELOG.md, expand: true}
  - {src: "${FILES}/LICENSE", dst: /usr/share/doc/natstomp/copyright, expand: true}
  - {src: "${FILES}/THIRD_PARTY_LICENSES", dst: /usr/share/doc/natstomp/THIRD_PARTY_LICENSES, expand: true}
scripts:
  postinstall: deploy/release/postinst
  preremove: deploy/release/prerm
  postremove: deploy/release/postrm
