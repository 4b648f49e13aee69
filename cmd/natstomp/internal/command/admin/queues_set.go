package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// queueSettingFlags lists the flags of the create and set commands. The admin API has the same names with underscores,
// and checks the values.
var queueSettingFlags = []struct{ name, usage string }{
	{"max-length", "maximum `number` of messages, including unacknowledged ones"},
	{"max-length-bytes", "maximum total `size` of the bodies, such as 64MiB"},
	{"overflow", "`policy` at either limit: drop-head or reject-publish"},
	{"max-age", "TTL of new messages, as a `duration` such as 90s, 24h or 14d"},
	{"max-bytes", "`size` in storage at which the queue rejects messages"},
	{"expires", "delete the queue after this `duration` without a consumer"},
}

func newQueuesCreateCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "create QUEUE",
		Short: "Create a queue",
		Long: `Create a queue, optionally with limits. The command fails if the queue exists.

Unlike a queue that a client creates, this queue stays until you delete it,
unless you set --expires. The limits take precedence over the configuration, and
"none" means no limit. To change them later, use "natstomp queues set".`,
		Example: "  natstomp queues create invoices\n  natstomp queues create invoices --max-length 10000 --overflow reject-publish",
		Args:    exactlyOneArg("queue name", "example: orders.eu"),
	}
	addQueueSettingFlags(c)
	return withClient(c, p, func(api *Client, args []string) error {
		var change adminapi.QueueChange
		values := queueSettingValues(c)
		if err := api.doJSON(http.MethodPut, queueAPIPath(args[0]), values, &change); err != nil {
			return err
		}
		return api.printQueueChange("Created", change, values)
	})
}

func newQueuesSetCommand(p cli.Process) *cobra.Command {
	var resetNames []string
	c := &cobra.Command{
		Use:   "set QUEUE",
		Short: "Change the limits of a queue",
		Long: `Change the limits of a queue on all nodes. The values are stored with the queue,
and take precedence over the configuration and over the arguments of clients.
"none" means no limit. Use --reset to go back to the inherited value.

If a new limit is below the queue's backlog and the overflow policy is
drop-head, the oldest messages are dropped. The command then asks for
confirmation unless you pass --yes. With reject-publish, the queue keeps its
messages and rejects new ones until it is below the limit.

You cannot change a session queue, a bound queue or a virtual topic's queue.`,
		Example: `  natstomp queues set orders.eu --max-length 10000 --overflow reject-publish
  natstomp queues set orders.eu --max-bytes 4GiB --max-age none
  natstomp queues set orders.eu --reset max-length,overflow`,
		Args: requireQueueNameArg,
	}
	addQueueSettingFlags(c)
	c.Flags().StringSliceVar(&resetNames, "reset", nil, "remove your values of these `settings`, such as max-length, or all")
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		values := queueSettingValues(c)
		if err := addResets(values, resetNames); err != nil {
			return cli.NewUsageError(c, err)
		}
		if len(values) == 0 {
			return cli.NewUsageError(c, errors.New("nothing to change: pass a limit, such as --max-length, or --reset"))
		}
		var change adminapi.QueueChange
		send := func(allowDrop bool) error {
			return api.doJSON(http.MethodPatch, fmt.Sprintf("%s?allow_drop=%t", queueAPIPath(args[0]), allowDrop), values, &change)
		}
		err := send(*skipConfirmation)
		var refusal *responseError
		if errors.As(err, &refusal) && refusal.status == http.StatusPreconditionRequired {
			if err = api.Confirm("warning: " + refusal.text + "\nDrop the messages?"); err == nil {
				err = send(true)
			}
		}
		if err != nil {
			return err
		}
		return api.printQueueChange("Changed", change, values)
	})
}

func addQueueSettingFlags(c *cobra.Command) {
	for _, f := range queueSettingFlags {
		c.Flags().String(f.name, "", f.usage)
	}
}

// queueSettingName returns the admin API's name for a flag.
func queueSettingName(flag string) string { return strings.ReplaceAll(flag, "-", "_") }

// queueSettingValues returns the request body for the flags that the user has set.
func queueSettingValues(c *cobra.Command) adminapi.QueueSettingValues {
	values := make(adminapi.QueueSettingValues)
	for _, f := range queueSettingFlags {
		if flag := c.Flags().Lookup(f.name); flag.Changed {
			values[queueSettingName(f.name)] = new(flag.Value.String())
		}
	}
	return values
}

// addResets adds a nil value for each setting in names. "all" stands for the settings that have no new value.
func addResets(values adminapi.QueueSettingValues, names []string) error {
	for _, name := range names {
		if values[queueSettingName(name)] != nil {
			return fmt.Errorf("cannot both set and reset %s", name)
		}
		if name != "all" {
			values[queueSettingName(name)] = nil
		}
	}
	for _, f := range queueSettingFlags {
		if name := queueSettingName(f.name); slices.Contains(names, "all") && values[name] == nil {
			values[name] = nil
		}
	}
	return nil
}

// printQueueChange prints the settings that the request named or that an operator has set, and the server's notes.
func (c *Client) printQueueChange(verb string, change adminapi.QueueChange, values adminapi.QueueSettingValues) error {
	table := cli.NewTable(c.Stdout)
	table.Rowf("%s queue %s.", verb, change.Name)
	printSettingsTable(table, slices.DeleteFunc(change.Settings, func(s adminapi.QueueSetting) bool {
		_, isNamed := values[s.Name]
		return !isNamed && s.Source != "operator"
	}))
	if len(change.UnresponsiveNodes) > 0 {
		change.Notes = append(change.Notes, "These nodes did not respond, and apply the settings within a minute: "+strings.Join(change.UnresponsiveNodes, ", "))
	}
	if len(change.Notes) > 0 {
		table.Rowf("\n%s", strings.Join(change.Notes, "\n"))
	}
	return table.Flush()
}

// printSettingsTable adds one row per setting to table.
func printSettingsTable(table cli.Table, settings []adminapi.QueueSetting) {
	table.Row("\nSETTING\tVALUE\tSOURCE")
	for _, s := range settings {
		if s.InheritedValue != s.Value {
			s.Source += " (instead of " + s.InheritedValue + ")"
		}
		table.Rowf("%s\t%s\t%s", s.Name, cli.SanitizeForTerminal(s.Value), cli.SanitizeForTerminal(s.Source))
	}
}
