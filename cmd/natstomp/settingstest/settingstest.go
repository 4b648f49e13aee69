// Package settingstest gives the tests outside cmd/natstomp access to its internal package settings.
package settingstest

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
)

// Load returns the configuration that natstomp serve would use with these flags and an empty environment.
func Load(flags []string) (connector.Config, error) {
	command := &cobra.Command{}
	source := settings.AddFlags(command, cli.Process{Stderr: io.Discard})
	if err := command.ParseFlags(flags); err != nil {
		return connector.Config{}, err
	}
	loaded, err := source.Load()
	return loaded.Config, err
}
