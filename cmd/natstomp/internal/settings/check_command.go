package settings

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewCheckConfigCommand returns the check-config command, which validates the configuration.
func NewCheckConfigCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "check-config [FILE]",
		Short: "Check the configuration and show all that is wrong with it",
		Long: "check-config reads the configuration exactly as serve does, with the environment and flags, and shows all that\n" +
			"is wrong with it at once. It starts nothing. It exits with 1 if there is any fault.",
		Example: "  natstomp check-config\n  natstomp check-config natstomp.yaml\n  natstomp check-config --limits-body 1MiB",
		Args:    cli.MaxArgs(1),
	}
	source := AddFlags(c, p)
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			if c.Flags().Changed("config") {
				return cli.NewUsageError(c, errors.New("the file is named twice, as an argument and by --config"))
			}
			source.File = args[0]
		}
		loadedConfig, err := source.LoadAndWarn()
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "configuration is valid: %s\n", loadedConfig.DescribeFile())
		return err
	}
	return c
}
