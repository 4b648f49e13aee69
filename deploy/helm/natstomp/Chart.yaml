apiVersion: v2
name: natstomp
description: A STOMP message broker, as a single node or a cluster of three to seven
home: https://github.com/natstomp/natstomp
# "make dist" replaces both versions with that of the release.
version: 0.0.0
appVersion: dev
