package settings

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/bridge/dataformat"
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
exit code is 1 if the configuration is invalid or the data cannot be read.

It reads the format of the data directory, and says what the next start will do
with the data. It changes no file, listens on no port and does not connect to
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
		nextStart, err := describeNextStart(&loadedConfig.Config)
		if err != nil {
			return err
		}
		if n := auth.CountRabbitMQHashes(loadedConfig.Config.Auth.UsersFile); n > 0 {
			_, _ = fmt.Fprintf(p.Stderr, "warning: auth.users_file has hashes from RabbitMQ (%d), which are quick to crack "+
				"if the file leaks; set new passwords with natstomp user add --replace\n", n)
		}
		_, err = fmt.Fprintf(p.Stdout, "The configuration is valid (%s).\n%s\n", loadedConfig.DescribeFile(), nextStart)
		return err
	}
	return c
}

// describeNextStart says what the next start will do with the stored data. It returns an error if that start would
// refuse the data.
func describeNextStart(cfg *connector.Config) (string, error) {
	if cfg.NATS.External() {
		return "The data is on external NATS. The next start checks its format, and migrates older data once all nodes are upgraded.", nil
	}
	dir := cfg.NATS.Embedded.StoreDir
	state, hasData, err := dataformat.ReadDirectory(dir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("This user cannot read the data directory %s, so its format was not checked.", dir), nil
	case err != nil:
		return "", err
	case !hasData:
		return fmt.Sprintf("The data directory %s has no data. The next start begins with an empty store.", dir), nil
	case state.Format == dataformat.Current:
		return fmt.Sprintf("The data directory %s has the current format, %d. The next start opens it.", dir, state.Format), nil
	}
	action := "The next start migrates it to format %d, which older versions cannot read. Make a backup first."
	if state.IsMigrating {
		action = "The next start continues its migration to format %d."
	} else if cfg.Cluster.Enabled() && state.Blocks("") {
		action = "The node refuses clients until all nodes are upgraded, and they then migrate it to format %d. Make a backup first."
	} else if cfg.Cluster.Enabled() {
		action = "The next start opens it. Once all nodes are upgraded, they migrate it to format %d. Make a backup first."
	}
	return fmt.Sprintf("The data directory %s has format %d. "+action, dir, state.Format, dataformat.Current), nil
}
