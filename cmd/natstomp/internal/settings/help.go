package settings

import (
	"io"
	"slices"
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
	text := "Usage:\n  " + c.UseLine() + "\n"
	if c.HasExample() {
		text += "\nExamples:\n" + c.Example + "\n"
	}
	for _, g := range flagGroups {
		group := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		group.SortFlags = false
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if slices.Contains(g.sections, flagSection(f)) {
				group.AddFlag(f)
			}
		})
		if group.HasAvailableFlags() {
			text += "\n" + g.title + ":\n" + group.FlagUsagesWrapped(helpWidth)
		}
	}
	_, err := io.WriteString(c.OutOrStderr(), text)
	return err
}
