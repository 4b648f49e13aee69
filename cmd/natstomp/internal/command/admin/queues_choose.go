package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// messageChoice holds the flags that choose the messages to move, redrive or delete.
type messageChoice struct {
	messageFilter
	ids      []string
	maxCount int // 0 means all
	isDryRun *bool

	// Client.chooseMessages sets the fields in this group.
	matchCount, unackedCount int
	isTooDeep                bool // a move would refuse one of the matches
}

func addDryRunFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("dry-run", false, "only print how many messages the command applies to")
}

// addFlags adds the flags to c. It also makes c refuse an empty --id, which would otherwise select all messages.
func (choice *messageChoice) addFlags(c *cobra.Command, verb string) {
	choice.messageFilter.addFlags(c)
	choice.isDryRun = addDryRunFlag(c)
	c.Flags().StringSliceVar(&choice.ids, "id", nil, verb+" the message with this `id`, as shown by \"queues peek\"; may be repeated")
	c.PreRunE = func(*cobra.Command, []string) error {
		if c.Flags().Changed("id") && (len(choice.ids) == 0 || choice.isSet()) {
			return cli.NewUsageError(c, errors.New("--id must not be empty, and cannot be combined with --selector or --contains"))
		}
		for i, id := range choice.ids {
			choice.ids[i] = strings.ToLower(id)
		}
		slices.Sort(choice.ids)
		choice.ids = slices.Compact(choice.ids)
		return nil
	}
}

// errAllFound ends the search for the messages of --id.
var errAllFound = errors.New("all messages were found")

// chooseMessages searches the messages at path if there is a filter, or for a dry run. With a filter, it sets
// choice.ids to the matches, oldest first.
func (c *Client) chooseMessages(path string, choice *messageChoice) error {
	if !choice.isSet() && !*choice.isDryRun {
		return nil
	}
	wantedIDs, matchesByQueue := choice.ids, map[string]int{}
	_, err := c.findMessages(path, &choice.messageFilter, choice.maxCount, func(m *adminapi.Message) error {
		if m.ID == "" {
			return errors.New("the messages of a virtual topic's queue or of a bound queue cannot be moved or deleted")
		}
		if _, isWanted := slices.BinarySearch(wantedIDs, m.ID); !isWanted && wantedIDs != nil {
			return nil
		}
		if choice.isSet() && !*choice.isDryRun {
			choice.ids = append(choice.ids, m.ID)
		}
		if m.UnackedBy != nil {
			choice.unackedCount++
		}
		matchesByQueue[m.Queue]++
		choice.isTooDeep = choice.isTooDeep || m.Position-matchesByQueue[m.Queue] > adminapi.MaxMoveDepth
		if choice.matchCount++; choice.matchCount == len(wantedIDs) {
			return errAllFound
		}
		return nil
	})
	if errors.Is(err, errAllFound) {
		return nil
	}
	return err
}

// reportMatches prints the result of chooseMessages, if it has searched. It returns true if the command should go on to
// change messages.
func (c *Client) reportMatches(choice *messageChoice) (shouldProceed bool, err error) {
	if !choice.isSet() && !*choice.isDryRun {
		return true, nil
	}
	text := fmt.Sprintf("Matched %s.", cli.FormatCount(choice.matchCount, "message"))
	if choice.unackedCount > 0 {
		text += fmt.Sprintf(" Consumers hold %d of them unacknowledged.", choice.unackedCount)
	}
	if *choice.isDryRun {
		text += " Nothing was changed, because this is a dry run."
	}
	if _, err = fmt.Fprintln(c.Stdout, text); err == nil && choice.matchCount < len(choice.ids) {
		err = missingError(len(choice.ids) - choice.matchCount)
	}
	return err == nil && !*choice.isDryRun && choice.matchCount > 0, err
}

func missingError(count int) error {
	return fmt.Errorf("%s not found; run \"natstomp queues peek\" again for the current IDs", cli.FormatCount(count, "chosen message"))
}

// chooseForMove calls chooseMessages and reportMatches. It fails before anything is moved if a match is too deep.
func (c *Client) chooseForMove(path string, choice *messageChoice) (shouldProceed bool, err error) {
	if err := c.chooseMessages(path, choice); err != nil {
		return false, err
	}
	if shouldProceed, err = c.reportMatches(choice); choice.isTooDeep {
		return false, errors.New(adminapi.TooDeepText)
	}
	return shouldProceed, err
}
