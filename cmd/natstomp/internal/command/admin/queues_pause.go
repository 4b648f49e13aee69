package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

func newQueuesPauseCommand(p cli.Process) *cobra.Command {
	return withPauseRequest(p, "Paused", &cobra.Command{
		Use:   "pause QUEUE",
		Short: "Stop the deliveries from a queue",
		Long: `Stop the deliveries from a queue on all nodes, until "natstomp queues resume".
Consumers stay subscribed, and can acknowledge the messages that they have
received. Producers can still send messages. The pause survives a restart.

You can also pause a dead-letter queue or a virtual topic's queue, but not a
session queue or a bound queue.`,
		Example: "  natstomp queues pause orders.eu",
	})
}

func newQueuesResumeCommand(p cli.Process) *cobra.Command {
	return withPauseRequest(p, "Resumed", &cobra.Command{
		Use:     "resume QUEUE",
		Short:   "Continue the deliveries from a paused queue",
		Example: "  natstomp queues resume orders.eu",
	})
}

// withPauseRequest makes c call the endpoint that has the name of the command. It returns c.
func withPauseRequest(p cli.Process, pastTense string, c *cobra.Command) *cobra.Command {
	c.Args = requireQueueNameArg
	return withClient(c, p, func(api *Client, args []string) error {
		var result adminapi.QueuePause
		if _, err := api.do(http.MethodPost, queueAPIPath(args[0])+"/"+c.Name(), &result); err != nil {
			return err
		}
		text := fmt.Sprintf("%s queue %s.\n", pastTense, result.Name)
		if len(result.UnresponsiveNodes) > 0 {
			text += "These nodes did not respond, and apply the change when they return: " + strings.Join(result.UnresponsiveNodes, ", ") + "\n"
		}
		_, err := fmt.Fprint(api.Stdout, text)
		return err
	})
}
