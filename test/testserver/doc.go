// Package testserver runs the natstomp executable as a child process of a test. Each server has its own loopback ports
// and store directory. When a server is stopped, it must exit with status 0 in time, and its log must show no panic and
// no data race. A [Pool] shares servers among subtests.
//
// A test package that uses testserver must call [Clean] at the end of its TestMain. rig.Main does that.
package testserver
