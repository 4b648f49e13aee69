package credentials

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/textfile"
)

// NewTokenCommand returns the token command and its subcommands.
func NewTokenCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "token",
		Short: "Create, inspect and verify JSON Web Tokens (JWTs)",
		Args:  cli.RequireSubcommand,
		RunE:  func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newTokenCreateCommand(p), newTokenInspectCommand(p), newTokenVerifyCommand(p))
	return c
}

// jwtInputHelp tells the user where the inspect and verify commands read the token from. The token cannot be passed
// as an argument, because other users of the machine can see command lines.
const jwtInputHelp = "\n\nThe JWT is read from --token-file, $NATSTOMP_TOKEN, $NATSTOMP_TOKEN_FILE or\nstandard input, in that order of precedence."

func addTokenFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "token-file", "", "`file` with the JWT [$NATSTOMP_TOKEN, $NATSTOMP_TOKEN_FILE]")
}

// readToken reads a token from the file, the environment or stdin, in that order.
func readToken(p cli.Process, file string) (string, error) {
	if file == "" {
		if text := p.Getenv("NATSTOMP_TOKEN"); text != "" {
			return text, nil
		}
		file = p.Getenv("NATSTOMP_TOKEN_FILE")
	}
	if file != "" {
		return cli.ReadSecret(file)
	}
	text, err := textfile.ReadFrom(p.Stdin, textfile.MiB)
	if err != nil {
		return "", fmt.Errorf("reading the token: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}
