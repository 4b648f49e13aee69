package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewPublishCommand returns the publish command, which sends a message through the admin API.
func NewPublishCommand(p cli.Process) *cobra.Command {
	var headerFlags []string
	c := &cobra.Command{
		Use:   "publish DESTINATION [BODY]",
		Short: "Send a message with an admin token",
		Long: `Send a message to a queue, a topic, a stored topic or an exchange through the
admin API, and wait until the server confirms it. Unlike "natstomp pub", the
command needs no STOMP login, and the authorization policy does not apply. The
audit log records who published to which destination.

If BODY is omitted, the message is empty. If BODY is "-", the body is read from
standard input.`,
		Example: `  natstomp publish /queue/orders -H content-type:text/plain 'two teas'
  natstomp publish /topic/images - < logo.png`,
		Args: cli.RequireDestination(2),
	}
	c.Flags().StringArrayVarP(&headerFlags, "header", "H", nil, "add a header, as `name:value` (repeatable)")
	return withClient(c, p, func(api *Client, args []string) error {
		headers := make(map[string]string, len(headerFlags))
		for _, text := range headerFlags {
			name, value, ok := strings.Cut(text, ":")
			if _, isRepeated := headers[name]; !ok || name == "" || isRepeated {
				return cli.NewUsageError(c, fmt.Errorf("invalid --header %q: must be name:value, with a name that is not repeated", text))
			}
			headers[name] = value
		}
		body, err := p.ReadBody(args)
		if err != nil {
			return err
		}
		request := map[string]any{"destination": args[0], "headers": headers, "body_base64": body}
		if err := api.doJSON(http.MethodPost, "/api/v1/messages", request, nil); err != nil {
			return fmt.Errorf("publishing to %s: %w", args[0], err)
		}
		_, err = fmt.Fprintf(api.Stdout, "Published %s to %s.\n", cli.FormatCount(len(body), "byte"), args[0])
		return err
	})
}
