//go:build !race

package tier

// Race reports whether the tests were built with the race detector.
const Race = false
