package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// ErrUnhealthy means that a command has reached the node and found a problem. An error that wraps it makes natstomp
// exit with code 3.
var ErrUnhealthy = errors.New("the broker needs attention")

// UsageError reports an invalid command line. It makes natstomp exit with code 2.
type UsageError struct {
	Command string // the command whose --help is suggested, such as "natstomp queues ls"
	err     error
}

// NewUsageError wraps err in a UsageError for the command c.
func NewUsageError(c *cobra.Command, err error) error {
	return &UsageError{c.CommandPath(), err}
}

func (e *UsageError) Error() string { return e.err.Error() }

func (e *UsageError) Unwrap() error { return e.err }

// MaxArgs returns an argument validator that rejects more than n arguments.
func MaxArgs(n int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) <= n {
			return nil
		}
		return NewUsageError(c, fmt.Errorf("unexpected argument %q", args[n]))
	}
}

// RequireSubcommand is the argument validator for a command that only groups subcommands. It always returns a
// UsageError, because Cobra calls it only when no subcommand matches. The error suggests the most similar names.
func RequireSubcommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return NewUsageError(c, errors.New("missing command"))
	}
	err := fmt.Errorf("unknown command %q", args[0])
	for distance := 1; distance <= 2; distance++ {
		c.SuggestionsMinimumDistance = distance
		if suggestions := c.SuggestionsFor(args[0]); len(suggestions) > 0 {
			return NewUsageError(c, fmt.Errorf("%w, did you mean %s?", err, strings.Join(suggestions, " or ")))
		}
	}
	return NewUsageError(c, err)
}

// RequireDestination returns an argument validator for a command that takes a destination, and at most maxArgs
// arguments in total.
func RequireDestination(maxArgs int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return NewUsageError(c, errors.New("missing destination (example: /queue/orders)"))
		}
		return MaxArgs(maxArgs)(c, args)
	}
}
