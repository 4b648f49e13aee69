package settings

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which the help texts of flags wrap.
const helpWidth = 110

// flagGroups lists the headings of the help in order, each with the configuration sections whose flags it contains.
var flagGroups = []struct {
	title    string
	sections []string
}{
	{"Flags", []string{"", "profile", "allow_insecure", "close_on_error", "log", "tracing"}},
	{"Listeners", []string{"listeners"}},
	{"NATS", []string{"nats"}},
	{"Cluster", []string{"cluster"}},
	{"Authentication and permissions", []string{"auth", "authz"}},
	{"Destinations and headers", []string{"destinations", "headers"}},
	{"Limits", []string{"limits", "memory_limit"}},
	{"Queues, stored topics, requests and transactions", []string{"queues", "store", "rpc", "transactions"}},
}

// flagSection returns the first component of the path of a flag's setting, or "" if the flag is not a setting.
func flagSection(f *pflag.Flag) string {
	v, ok := f.Value.(*settingFlag)
	if !ok {
		return ""
	}
	section, _, _ := strings.Cut(v.key.path, ".")
	return section
}

// printGroupedUsage prints the usage of a command with its flags arranged by flagGroups.
func printGroupedUsage(c *cobra.Command) error {
	w := c.OutOrStderr()
	if _, err := fmt.Fprintf(w, "Usage:\n  %s\n", c.UseLine()); err != nil {
		return err
	}
	if c.HasExample() {
		if _, err := fmt.Fprintf(w, "\nExamples:\n%s\n", c.Example); err != nil {
			return err
		}
	}
	for _, g := range flagGroups {
		if err := printGroup(w, c.Flags(), g.title, g.sections); err != nil {
			return err
		}
	}
	return nil
}

func printGroup(w io.Writer, flags *pflag.FlagSet, title string, sections []string) error {
	group := pflag.NewFlagSet(title, pflag.ContinueOnError)
	group.SortFlags = false
	flags.VisitAll(func(f *pflag.Flag) {
		for _, s := range sections {
			if flagSection(f) == s {
				group.AddFlag(f)
			}
		}
	})
	if !group.HasAvailableFlags() {
		return nil
	}
	_, err := fmt.Fprintf(w, "\n%s:\n%s", title, group.FlagUsagesWrapped(helpWidth))
	return err
}
