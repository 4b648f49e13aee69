package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// moveChosen moves the chosen messages, in as many requests as their IDs need. The total is valid after an error too.
func (c *Client) moveChosen(path string, request adminapi.MoveRequest, choice *messageChoice) (total adminapi.RedriveResult, err error) {
	if !choice.isSet() {
		if request.IDs = choice.ids; choice.maxCount > 0 {
			request.Limit = &choice.maxCount
		}
		return c.moveMessages(path, request)
	}
	defer c.showProgress("")
	for request.IDs = range slices.Chunk(choice.ids, adminapi.MaxMessageIDs) {
		result, err := c.moveMessages(path, request)
		total.MovedCount += result.MovedCount
		total.SkippedCount += result.SkippedCount
		total.MissingCount += result.MissingCount
		if total.IsShared = result.IsShared; err != nil {
			return total, err
		}
		c.showProgress(fmt.Sprintf("Moved %d of %s.", total.MovedCount, cli.FormatCount(len(choice.ids), "message")))
	}
	return total, nil
}

// moveMessages repeats a request until the server has examined all selected messages, or no longer makes progress. The
// total is valid after an error too.
func (c *Client) moveMessages(path string, request adminapi.MoveRequest) (total adminapi.RedriveResult, err error) {
	for {
		var result adminapi.RedriveResult
		if err := c.doJSON(http.MethodPost, path, request, &result); err != nil {
			return total, err
		}
		// The messages that earlier requests have moved are missing now.
		result.MissingCount = max(result.MissingCount-total.MovedCount, 0)
		hasMoved := result.MovedCount > 0
		request.Until = result.Until
		if request.Limit != nil {
			request.Limit = new(*request.Limit - result.MovedCount)
		}
		result.MovedCount += total.MovedCount
		if total = result; !result.HasMore || request.Limit != nil && *request.Limit <= 0 {
			return total, nil
		}
		if !hasMoved {
			return total, errors.New("the server ran out of time before it reached a message that can be moved; " +
				"consume the skipped messages and try again")
		}
	}
}

// reportMove prints the summary of a move. It returns moveErr, or an error if a chosen message was not moved.
func (c *Client) reportMove(summary string, choice *messageChoice, total adminapi.MoveResult, moveErr error) error {
	if moveErr != nil && total.MovedCount == 0 {
		return moveErr
	}
	if choice.isSet() && total.MissingCount > 0 {
		summary += fmt.Sprintf(" %d of the matches had already left the queue.", total.MissingCount)
	}
	if _, err := fmt.Fprintln(c.Stdout, summary); err != nil || moveErr != nil {
		return errors.Join(moveErr, err)
	}
	if !choice.isSet() && total.MissingCount > 0 {
		return missingError(total.MissingCount)
	}
	if len(choice.ids) > 0 && total.SkippedCount > 0 {
		return fmt.Errorf("%s could not be moved", cli.FormatCount(total.SkippedCount, "chosen message"))
	}
	return nil
}

func newQueuesMoveCommand(p cli.Process) *cobra.Command {
	var choice messageChoice
	c := &cobra.Command{
		Use:   "move QUEUE TARGET",
		Short: "Move messages to another queue",
		Long: `Move the messages of a queue to the end of another queue, in order. The target
is created if it does not exist. The command moves all messages that are in the
queue when it starts, or those that you choose with --count, --id, --selector or
--contains. If more than 20,000 other messages are ahead of a chosen message, it
moves nothing.

The messages keep their headers, expiry and delay. Each ends up in exactly one
of the two queues, even if a failure interrupts the command. If the target fills
up, the command stops, and the remaining messages stay where they are. That also
applies to a target with the overflow policy drop-head.

The command skips a message that a consumer has received but not acknowledged,
or that is waiting for redelivery. Neither queue may be a session queue or be
listed in destinations.bindings.`,
		Example: "  natstomp queues move orders.eu orders.us\n  natstomp queues move orders.eu parked --count 100\n" +
			"  natstomp queues move orders.eu parked --id 3f9c01d2a7be5\n" +
			"  natstomp queues move orders.eu parked --selector \"customer = 'acme'\" --dry-run",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 2 {
				return cli.NewUsageError(c, fmt.Errorf("expected two queue names, the source and the target, got %d", len(args)))
			}
			return nil
		},
	}
	c.Flags().IntVar(&choice.maxCount, "count", 0, "move only this `number` of messages, oldest first")
	choice.addFlags(c, "move only")
	return withClient(c, p, func(api *Client, args []string) error {
		if c.Flags().Changed("count") && (choice.maxCount < 1 || len(choice.ids) > 0) {
			return cli.NewUsageError(c, errors.New("--count must be at least 1, and cannot be combined with --id"))
		}
		if *choice.isDryRun {
			// The target need not exist, but its name must be valid.
			_, err := api.do(http.MethodGet, queueAPIPath(args[1])+"/messages?limit=0", nil)
			if refusal, ok := errors.AsType[*responseError](err); ok && refusal.status == http.StatusBadRequest {
				return err
			}
		}
		if shouldProceed, err := api.chooseForMove(queueAPIPath(args[0])+"/messages", &choice); !shouldProceed {
			return err
		}
		total, err := api.moveChosen(queueAPIPath(args[0])+"/move", adminapi.MoveRequest{To: args[1]}, &choice)
		summary := fmt.Sprintf("Moved %s from queue %s to queue %s.", cli.FormatCount(total.MovedCount, "message"), args[0], args[1])
		if total.SkippedCount > 0 && err == nil {
			summary += fmt.Sprintf(" Skipped %s that a consumer has not acknowledged or has postponed.", cli.FormatCount(total.SkippedCount, "message"))
		}
		return api.reportMove(summary, &choice, total.MoveResult, err)
	})
}

func newQueuesRedriveCommand(p cli.Process) *cobra.Command {
	var choice messageChoice
	c := &cobra.Command{
		Use:   "redrive QUEUE",
		Short: "Move dead letters back to their queue or subscription",
		Long: `Move the messages in a queue's dead-letter queue back to the queue, in order.
Each message is moved only once, even if a failure interrupts the command.
If QUEUE is queues.dead_letter_queue, or a configured target whose name starts
with "dlq.", each message returns to its own queue.
If the queue fills up, the command stops, even if its overflow is drop-head.

The dead letter of a durable subscription or a virtual-topic queue returns to
that subscription only. QUEUE is then the name of the topic, the virtual-topic
queue or the dead-letter queue. The command skips the message if the
subscription no longer exists, or if its destination or selector does not match.

To move only some dead letters, use --selector or --contains, or peek at the
dead-letter queue and pass their IDs. If more than 20,000 other messages are
ahead of a chosen one, the command moves nothing.

The command skips a dead letter if a consumer has received it but has not yet
acknowledged it, or if it is waiting for redelivery. The command also skips dead
letters that came from a stream listed in destinations.bindings. Moving those
messages back would send duplicates to other subscribers. A message that a
client sent directly to the dead-letter queue is never moved. Neither is one
from a deleted queue whose name now belongs to a session queue.

If the consumers of the dead-letter queue have selectors, and more dead letters
than queues.dispatch_window match none of them, some are set aside for a while.
Repeat the command later to move those.`,
		Example: "  natstomp queues redrive orders.eu\n  natstomp queues redrive orders.eu --contains 4711",
		Args:    requireQueueNameArg,
	}
	choice.addFlags(c, "move only")
	return withClient(c, p, func(api *Client, args []string) error {
		if shouldProceed, err := api.chooseForMove(queueAPIPath(args[0])+"/dead-letters", &choice); !shouldProceed {
			return err
		}
		total, err := api.moveChosen(queueAPIPath(args[0])+"/redrive", adminapi.MoveRequest{}, &choice)
		summary := fmt.Sprintf("Moved %s back to queue %s.", cli.FormatCount(total.MovedCount, "dead letter"), args[0])
		if total.IsShared {
			summary = fmt.Sprintf("Moved %s from %s back to the original queues.", cli.FormatCount(total.MovedCount, "dead letter"), args[0])
		}
		switch skipped := cli.FormatCount(total.SkippedCount, "dead letter"); {
		case total.SkippedCount == 0 || len(choice.ids) > 0 && err != nil:
		case len(choice.ids) > 0:
			summary += fmt.Sprintf(" Skipped %s that a consumer holds or that cannot return.", skipped)
		default:
			summary += fmt.Sprintf(" Skipped %s that came from a deleted or changed subscription, a bound stream, a session queue, "+
				"a destination that you may not write to, or directly from a client.", skipped)
		}
		return api.reportMove(summary, &choice, total.MoveResult, err)
	})
}

func newQueuesDeleteMessagesCommand(p cli.Process) *cobra.Command {
	var choice messageChoice
	c := &cobra.Command{
		Use:   "delete-messages QUEUE",
		Short: "Delete chosen messages from a queue",
		Long: `Delete the messages that you choose with --id, --selector or --contains from a
queue. "natstomp queues peek" shows the IDs. A consumer can finish processing a
message that it has already received, but the message is never redelivered. The
command asks for confirmation unless you pass --yes.`,
		Example: "  natstomp queues delete-messages dlq.orders.eu --id 3f9c01d2a7be5\n" +
			"  natstomp queues delete-messages orders.eu --contains test-order --dry-run",
		Args: requireQueueNameArg,
	}
	choice.addFlags(c, "delete")
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		if len(choice.ids) == 0 && !choice.isSet() {
			return cli.NewUsageError(c, errors.New(`--id, --selector or --contains is required; to delete all messages, use "natstomp queues purge"`))
		}
		if err := api.chooseMessages(queueAPIPath(args[0])+"/messages", &choice); err != nil {
			return err
		}
		if shouldProceed, err := api.reportMatches(&choice); !shouldProceed {
			return err
		}
		if !*skipConfirmation {
			if err := api.Confirm(fmt.Sprintf("Delete %s from queue %s?", cli.FormatCount(len(choice.ids), "message"), args[0])); err != nil {
				return err
			}
		}
		total, err := api.deleteMessages(queueAPIPath(args[0])+"/messages/delete", choice.ids)
		summary := fmt.Sprintf("Deleted %s from queue %s.", cli.FormatCount(total.DeletedCount, "message"), args[0])
		return api.reportMove(summary, &choice, adminapi.MoveResult{MovedCount: total.DeletedCount, MissingCount: total.MissingCount}, err)
	})
}

// deleteMessages deletes messages in small requests, which finish in time even on a slow disk. The total is valid after
// an error too.
func (c *Client) deleteMessages(path string, ids []string) (total adminapi.DeleteMessagesResult, _ error) {
	const idsPerRequest = 200
	defer c.showProgress("")
	for chunk := range slices.Chunk(ids, idsPerRequest) {
		var result adminapi.DeleteMessagesResult
		if err := c.doJSON(http.MethodPost, path, adminapi.MoveRequest{IDs: chunk}, &result); err != nil {
			return total, err
		}
		total.DeletedCount += result.DeletedCount
		total.MissingCount += result.MissingCount
		c.showProgress(fmt.Sprintf("Deleted %d of %s.", total.DeletedCount, cli.FormatCount(len(ids), "message")))
	}
	return total, nil
}
