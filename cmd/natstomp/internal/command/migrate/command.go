package migrate

import (
	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewCommand returns the migrate command and its subcommands.
func NewCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Move from ActiveMQ or RabbitMQ to natstomp",
		Long: `Move an installation from ActiveMQ Classic or RabbitMQ to natstomp. The steps
are in https://natstomp.github.io/natstomp/migrate/activemq/ and
https://natstomp.github.io/natstomp/migrate/rabbitmq/.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newConfigCommand(p), newMessagesCommand(p))
	return c
}
