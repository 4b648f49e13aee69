package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/admin"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/bench"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/credentials"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/message"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/policy"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
)

// Exit codes of the process.
const (
	exitOK        = 0
	exitFailed    = 1
	exitUsage     = 2
	exitUnhealthy = 3
)

// run executes the command line args, which exclude the program name, and returns the exit code.
func run(args []string, p cli.Process) int {
	p.Stdout = cli.GuardTerminal(p.Stdout)
	p.Stderr = cli.GuardTerminal(p.Stderr)
	root := newRootCommand(p)
	root.SetArgs(args)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	err := root.ExecuteContext(context.Background())
	var usageErr *cli.UsageError
	var configErrs settings.Errors
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &usageErr):
		// Errors from writing to stderr are ignored, because there is no other place to report them.
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("natstomp: %v\nRun '%s --help' for usage.\n", err, usageErr.Command))
		return exitUsage
	case errors.As(err, &configErrs):
		if len(configErrs) > settings.MaxShownErrors {
			err = fmt.Errorf("%w\nand %d more", configErrs[:settings.MaxShownErrors], len(configErrs)-settings.MaxShownErrors)
		}
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("%v\nnatstomp: the configuration has %s\n", err, cli.FormatCount(len(configErrs), "error")))
	default:
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("natstomp: %v\n", err))
	}
	if errors.Is(err, cli.ErrUnhealthy) {
		return exitUnhealthy
	}
	return exitFailed
}

func newRootCommand(p cli.Process) *cobra.Command {
	root := &cobra.Command{
		Use:   "natstomp",
		Short: "A STOMP broker on NATS",
		Long: `natstomp is a STOMP 1.0, 1.1 and 1.2 message broker built on NATS. It provides
queues, topics, and request and reply messaging over TCP, TLS and WebSocket.`,
		Example: `  # Start a broker
  natstomp serve

  # In another terminal, send a message and receive it
  natstomp pub /queue/orders hello
  natstomp sub /queue/orders --count 1`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cli.RequireSubcommand,
		RunE:          func(*cobra.Command, []string) error { return nil },
	}
	root.SetFlagErrorFunc(cli.NewUsageError)
	build := currentBuildInfo()
	root.Version = build.version
	root.SetVersionTemplate(build.String())
	addGroup(root, "server", "Server Commands:",
		newServeCommand(p),
		settings.NewCheckConfigCommand(p, checkStart),
		settings.NewConfigCommand(p),
	)
	addGroup(root, "client", "Client Commands:",
		message.NewPubCommand(p),
		message.NewSubCommand(p),
		message.NewRequestCommand(p),
		bench.NewCommand(p),
	)
	addGroup(root, "admin", "Admin Commands:",
		admin.NewStatusCommand(p),
		admin.NewHealthCommand(p),
		admin.NewClusterCommand(p),
		admin.NewConnectionsCommand(p),
		admin.NewQueuesCommand(p),
		admin.NewSubscriptionsCommand(p),
		admin.NewTransactionsCommand(p),
		admin.NewTopCommand(p),
		admin.NewBackupCommand(p),
		admin.NewRestoreCommand(p),
		admin.NewDrainCommand(p),
		admin.NewLogLevelCommand(p),
	)
	addGroup(root, "security", "Security Commands:",
		credentials.NewUserCommand(p),
		credentials.NewAdminTokenCommand(p),
		policy.NewCommand(p),
		credentials.NewTokenCommand(p),
	)
	addGroup(root, "migration", "Migration Commands:", migrate.NewCommand(p))
	root.AddCommand(newVersionCommand(p))
	return root
}

// addGroup adds commands to root. The help lists them under the given title.
func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}
