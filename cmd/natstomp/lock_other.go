//go:build !unix

package main

// tryLockDir always fails on platforms without flock.
func tryLockDir(string) (unlock func(), ok bool) { return func() {}, false }
