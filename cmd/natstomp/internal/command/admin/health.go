package admin

import (
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewHealthCommand returns the health command, which reports a node's readiness through its exit code. The Docker image
// needs the command for its health check, because the image contains no other HTTP client.
func NewHealthCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "health",
		Short: "Check whether a node is ready to serve clients",
		Long: `Check whether a node is ready to serve clients, by requesting its /readyz
endpoint. If the node is not ready or cannot be reached, the command prints the
reason and exits with code 1. It needs no admin token.`,
		Example: "  natstomp health",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(api *Client, _ []string) error {
		if _, err := api.do(http.MethodGet, readinessPath, nil); err != nil {
			return err
		}
		_, err := fmt.Fprintln(api.Stdout, "The node is ready.")
		return err
	})
}
