// Package deploy tests docker-compose.yml, the Dockerfile and the examples in the deploy directory. It needs no
// container engine: it reads those files, and starts their containers as plain processes on loopback ports. It also
// checks the release archive and the Debian package. The tests of the Helm chart run only in "make helm-test".
package deploy
