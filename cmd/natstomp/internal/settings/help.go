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
	{"Flags", []string{"", "profile", "allow_insecure", "close_on_error", "confirm_drop", "log", "tracing"}},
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

// helpAllFlag is the name of the flag that prints the complete help.
const helpAllFlag = "help-all"

// commonSettings lists the settings whose flags appear in the short help.
var commonSettings = []string{
	"profile", "allow_insecure", "log.level", "memory_limit",
	"listeners.tcp.address", "listeners.ws.address", "listeners.nats.address", "listeners.admin.address",
	"nats.url", "nats.embedded.store_dir", "nats.embedded.listen", "nats.embedded.durability",
	"auth.mode", "auth.users_file", "authz.policy",
}

// ShortenHelp limits the command's help to the flags of the common settings, and adds --help-all, which shows all
// flags. Unlike HideFlagsExcept, it does not affect shell completion.
func (s *Source) ShortenHelp() {
	flags := s.command.Flags()
	flags.BoolFunc(helpAllFlag, "show the help with the flags of all settings", func(value string) error {
		return flags.Set("help", value)
	})
}

// printGroupedUsage prints the usage of a command with its flags arranged by flagGroups.
func printGroupedUsage(c *cobra.Command) error {
	text := "Usage:\n  " + c.UseLine() + "\n"
	if c.HasExample() {
		text += "\nExamples:\n" + c.Example + "\n"
	}
	isShort := c.Flags().Lookup(helpAllFlag) != nil && !c.Flags().Changed(helpAllFlag)
	for _, g := range flagGroups {
		group := pflag.NewFlagSet(g.title, pflag.ContinueOnError)
		group.SortFlags = false
		c.Flags().VisitAll(func(f *pflag.Flag) {
			v, isSetting := f.Value.(*settingFlag)
			isOmitted := isShort && isSetting && !slices.Contains(commonSettings, v.key.path)
			if !isOmitted && slices.Contains(g.sections, flagSection(f)) {
				group.AddFlag(f)
			}
		})
		if group.HasAvailableFlags() {
			text += "\n" + g.title + ":\n" + group.FlagUsagesWrapped(helpWidth)
		}
	}
	if isShort {
		text += "\nThese are the common flags. Run '" + c.CommandPath() + " --" + helpAllFlag + "' to see all of them.\n"
	}
	_, err := io.WriteString(c.OutOrStderr(), text)
	return err
}
