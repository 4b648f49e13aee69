package settings

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

// NewCheckConfigCommand returns the check-config command, which validates the configuration. If the settings are
// valid, the command calls checkStart for the remaining checks of serve.
func NewCheckConfigCommand(p cli.Process, checkStart func(connector.Config) error) *cobra.Command {
	c := &cobra.Command{
		Use:   "check-config [FILE]",
		Short: "Validate the configuration",
		Long: `Validate the configuration without starting the broker. The command reads the
same file, environment variables and flags as "natstomp serve", and reports all
invalid settings at once. It also checks the files that the settings name. The
exit code is 1 if the configuration is invalid.

The command does not open the data directory, listen on a port or connect to
NATS, so you can run it while the broker is running.`,
		Example: "  natstomp check-config\n  natstomp check-config natstomp.yaml\n  natstomp check-config --limits-body 1MiB",
		Args:    cli.MaxArgs(1),
	}
	source := AddFlags(c, p)
	source.ShortenHelp()
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			if c.Flags().Changed("config") {
				return cli.NewUsageError(c, errors.New("give the file either as an argument or with --config, not both"))
			}
			source.file = args[0]
		}
		loadedConfig, err := source.loadAndWarn()
		if err == nil {
			err = checkStart(loadedConfig.Config)
		}
		if err != nil {
			return err
		}
		if n := auth.CountRabbitMQHashes(loadedConfig.Config.Auth.UsersFile); n > 0 {
			_, _ = fmt.Fprintf(p.Stderr, "warning: auth.users_file has hashes from RabbitMQ (%d), which are quick to crack "+
				"if the file leaks; set new passwords with natstomp user add --replace\n", n)
		}
		_, err = fmt.Fprintf(p.Stdout, "The configuration is valid (%s).\n", loadedConfig.DescribeFile())
		return err
	}
	return c
}
