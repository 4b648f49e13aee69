package token

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// maxTokenSize is the octets that are read of a token; what is longer is refused later.
const maxTokenSize = 64 << 10

func NewCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "token",
		Short: "Make, show and check JSON Web Tokens",
		Args:  cli.RequireSubcommand,
		RunE:  func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newCreateCommand(p), newInspectCommand(p), newVerifyCommand(p))
	return c
}

// tokenSourceHelp are where inspect and verify take a token from. Never from an argument: other users of a machine see those.
const tokenSourceHelp = "The token comes from --token-file, else from $NATSTOMP_TOKEN or the file $NATSTOMP_TOKEN_FILE, else from stdin."

func addTokenFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "token-file", "", "`file` with the token [$NATSTOMP_TOKEN, $NATSTOMP_TOKEN_FILE]")
}

// token reads a token. One line end behind it does not belong to it.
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
