package credentials

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// maxTokenSize limits how many bytes of a token are read from stdin. A longer token is truncated and then fails to
// parse.
const maxTokenSize = 64 << 10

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

// readToken reads a token from the file, the environment or stdin, in that order. A trailing newline in a file or on
// stdin is removed.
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
	text, err := io.ReadAll(io.LimitReader(p.Stdin, maxTokenSize))
	if err != nil {
		return "", fmt.Errorf("reading the token: %w", err)
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"), nil
}
