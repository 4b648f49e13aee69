// Package settings builds a connector.Config from the defaults, a YAML file, environment variables and flags, in
// increasing order of precedence. It collects all errors in one pass and reports each with its file and line, variable
// or flag. Keys, variables and flags are derived by reflection from the yaml tags of connector.Config.
//
// Start with load.go, which merges the layers. source.go is the interface for commands. The package also implements the
// commands config and check-config.
package settings
