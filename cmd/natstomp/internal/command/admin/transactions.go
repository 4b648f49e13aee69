package admin

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

const transactionsAPIPath = "/api/v1/transactions"

// NewTransactionsCommand returns the transactions command and its subcommands.
func NewTransactionsCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "transactions",
		Short: "List and drop transactions that are waiting to store messages",
		Long: `List and drop committed transactions that could not yet store all of their
messages, usually because a queue is full. natstomp retries such a transaction
every second. Until it succeeds, natstomp rejects further transactions that send
to the same destination.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newTransactionsListCommand(p), newTransactionsDropCommand(p))
	return c
}

func newTransactionsListCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "ls",
		Short: "List waiting transactions",
		Long: `List the waiting transactions, oldest first. A transaction has one row for each
destination in which it has yet to store messages. A transaction that was
committed on another node appears after about 10 seconds.`,
		Example: "  natstomp transactions ls",
		Args:    cli.MaxArgs(0),
	}
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		var list adminapi.TransactionList
		if printed, err := api.getAndMaybePrintJSON(transactionsAPIPath, &list); err != nil || printed {
			return err
		}
		return printTransactionTable(api.Stdout, list.Transactions, time.Now())
	})
}

func printTransactionTable(w io.Writer, transactions []adminapi.WaitingTransaction, now time.Time) error {
	table := cli.NewTable(w)
	table.Row("ID\tAGE\tDESTINATION\tMESSAGES\tSIZE\tREASON")
	for _, tx := range transactions {
		for _, part := range tx.Parts {
			table.Rowf("%s\t%s\t%s\t%d\t%s\t%s", tx.ID, formatAge(tx.CommittedAt, now),
				cli.SanitizeForTerminal(part.Destination), part.MessageCount, formatSize(part.Bytes), cli.SanitizeForTerminal(part.Reason))
		}
	}
	return table.Flush()
}

func newTransactionsDropCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "drop ID",
		Short: "Discard the waiting messages of a transaction",
		Long: `Discard the messages that a transaction has not yet stored. These messages are
lost, although the client has received a RECEIPT for its COMMIT. The messages
that the transaction has already stored remain, and its ACKs stay in effect.

To lose no messages, make room in the queue instead. The command asks for
confirmation unless you pass --yes.`,
		Example: "  natstomp transactions drop 1798275379-K7QF2MXAB4DE.000000000012",
		Args:    exactlyOneArg("transaction ID", "list them with 'natstomp transactions ls'"),
	}
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		id := args[0]
		if !*skipConfirmation {
			if err := api.confirmDrop(id); err != nil {
				return err
			}
		}
		return api.removeMessages(http.MethodDelete, transactionsAPIPath+"/"+url.PathEscape(id), id, "Discarded %[1]s of transaction %[2]s.\n")
	})
}

// confirmDrop shows which messages of a transaction would be lost, and returns an error unless the user confirms.
func (c *Client) confirmDrop(id string) error {
	var list adminapi.TransactionList
	if _, err := c.do(http.MethodGet, transactionsAPIPath, &list); err != nil {
		return err
	}
	i := slices.IndexFunc(list.Transactions, func(tx adminapi.WaitingTransaction) bool { return tx.ID == id })
	if i < 0 {
		return fmt.Errorf("no waiting transaction has the ID %q", id)
	}
	var losses []string
	for _, part := range list.Transactions[i].Parts {
		losses = append(losses, cli.FormatCount(part.MessageCount, "message")+" for "+cli.SanitizeForTerminal(part.Destination))
	}
	return c.Confirm("Discard " + strings.Join(losses, " and ") + "?")
}
