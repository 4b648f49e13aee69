package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/admin"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/bench"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/message"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/policy"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/token"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
)

// Exit codes of the process.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// run executes the command line args, which exclude the program name, and returns the exit code.
func run(args []string, p cli.Process) int {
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
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("natstomp: %v\nSee %s --help\n", err, usageErr.Command))
		return exitUsage
	case errors.As(err, &configErrs):
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("%v\nnatstomp: the configuration has %s\n", err, cli.FormatCount(len(configErrs), "fault")))
	default:
		_ = cli.WriteWithTimeout(p.Stderr, fmt.Sprintf("natstomp: %v\n", err))
	}
	return exitFailed
}

func newRootCommand(p cli.Process) *cobra.Command {
	root := &cobra.Command{
		Use:           "natstomp",
		Short:         "STOMP for NATS",
		Long:          "natstomp lets STOMP 1.0, 1.1 and 1.2 programs talk to NATS: topics, queues, requests and replies.",
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cli.RequireSubcommand,
		RunE:          func(*cobra.Command, []string) error { return nil },
	}
	root.SetFlagErrorFunc(cli.NewUsageError)
	build := currentBuildInfo()
	root.Version = build.version
	root.SetVersionTemplate(build.String())
	root.AddCommand(
		newServeCommand(p),
		settings.NewCheckConfigCommand(p),
		settings.NewConfigCommand(p),
		message.NewPubCommand(p),
		message.NewSubCommand(p),
		message.NewRequestCommand(p),
		bench.NewCommand(p),
		admin.NewStatusCommand(p),
		admin.NewConnectionsCommand(p),
		admin.NewQueuesCommand(p),
		admin.NewTopCommand(p),
		admin.NewDrainCommand(p),
		admin.NewLogLevelCommand(p),
		policy.NewCommand(p),
		token.NewCommand(p),
		newVersionCommand(p),
	)
	return root
}
