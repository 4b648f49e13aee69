// Package resolve converts the settings of package config to the values that the other packages work with: router and
// authentication configurations, compiled exchanges, policy targets and the effective settings of each queue.
//
// This package is not a supported API and may change in any release.
package resolve
