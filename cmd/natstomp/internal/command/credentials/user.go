package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/auth"
)

// NewUserCommand returns the user command and its subcommands.
func NewUserCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "user",
		Short: "Add, remove and list the users in the users file",
		Long: `Manage the users that STOMP clients log in as when auth.mode includes "users".
The commands edit the file in auth.users_file, unless you set --file.
They keep the file's comments, mode and owner. A running node reloads the file
within a few seconds.

Each node reads its own users file. In a cluster, copy the file to all nodes.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newUserAddCommand(p), newUserRemoveCommand(p), newUserListCommand(p))
	return c
}

// withUsersFile adds the flags that select the users file to c, and makes c call run with the file's path.
func withUsersFile(c *cobra.Command, p cli.Process, run func(path string, args []string) error) *cobra.Command {
	path := c.Flags().String("file", "", "users `file` (default: auth.users_file from the configuration)")
	source := settings.AddAuthFlags(c, p)
	source.HideFlagsExcept()
	c.RunE = func(_ *cobra.Command, args []string) error {
		if *path != "" {
			return run(*path, args)
		}
		config, err := source.Lookup("auth.users_file")
		if err != nil {
			return err
		}
		if config.Auth.UsersFile == "" {
			return cli.NewUsageError(c, errors.New("no users file; pass --file, or set auth.users_file in the configuration"))
		}
		err = run(config.Auth.UsersFile, args)
		if err == nil && config.Cluster.Enabled() && c.Name() != "ls" {
			_, err = fmt.Fprintln(p.Stdout, "Each node reads its own users file. Copy this file to the other nodes of the cluster.")
		}
		return err
	}
	return c
}

func requireUserName(c *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	// The arguments are not repeated, because the second one is probably a password.
	return cli.NewUsageError(c, fmt.Errorf("expected one user name, got %d arguments", len(args)))
}

func newUserAddCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "add NAME",
		Short: "Add a user, or change a user's password",
		Long: `Add a user to the users file. The command asks for the password, or reads it from
the first line of standard input if that is not a terminal. The file contains
only a bcrypt hash of the password. If the file does not exist, the command
creates it with mode 0600.

With --replace, the command sets a new password for an existing user, which
closes that user's connections. The user's roles stay unless you set --role.`,
		Example: `  natstomp user add alice --role reader,writer
  natstomp user add alice --replace
  natstomp user add billing --file users.txt < password.txt`,
		Args: requireUserName,
	}
	roleFlags := c.Flags().StringSlice("role", nil, "the user's `roles`, separated by commas")
	canReplace := c.Flags().Bool("replace", false, "replace the user if it exists")
	return withUsersFile(c, p, func(path string, args []string) error {
		name, err := authz.ParseName(args[0])
		if err != nil {
			return cli.NewUsageError(c, fmt.Errorf("the name %w", err))
		}
		roles, err := auth.ParseRoles(*roleFlags)
		if err := cmp.Or(err, auth.CheckEntry(name, roles)); err != nil {
			return cli.NewUsageError(c, err)
		}
		password, err := p.ReadNewPassword()
		if err != nil {
			return err
		}
		entry, err := auth.NewEntry(name, password, roles)
		if err != nil {
			return err
		}
		format := "Added user %s to %s.\n"
		isNewFile, err := editUsersFile(path, func(f *auth.UsersFile) error {
			if f.Has(entry.Name) {
				if !*canReplace {
					return fmt.Errorf("user %s already exists in %s; use --replace to change the password", entry.Name, path)
				}
				format = "Replaced user %s in %s.\n"
			}
			entries, _ := f.Entries(path) // editUsersFile reports the errors that remain after the edit.
			i := slices.IndexFunc(entries, func(e auth.Entry) bool { return e.Name == entry.Name })
			if i >= 0 && !c.Flags().Changed("role") {
				entry.Roles = entries[i].Roles
			}
			f.Set(entry)
			return nil
		})
		if err != nil {
			return err
		}
		if isNewFile {
			format += "The file is new, and only you can read it. If natstomp runs as another user, give that user access.\n" +
				"For the systemd service, give the file a group that can read it, and add that group to the service's SupplementaryGroups.\n"
		}
		_, err = fmt.Fprintf(p.Stdout, format, entry.Name, path)
		return err
	})
}

func newUserRemoveCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a user",
		Long: `Remove a user from the users file. A running node then closes that user's
connections. You cannot remove the last user, because natstomp rejects a file
without users.`,
		Example: "  natstomp user remove alice",
		Args:    requireUserName,
	}
	return withUsersFile(c, p, func(path string, args []string) error {
		name := args[0]
		_, err := editUsersFile(path, func(f *auth.UsersFile) error {
			if !f.Has(name) {
				return fmt.Errorf("user %q not found in %s", name, path)
			}
			if entries, err := f.Entries(path); err == nil && len(entries) == 1 {
				return fmt.Errorf("%s is the last user, and natstomp rejects a file without users; add another user first", name)
			}
			f.Remove(name)
			return nil
		})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "Removed user %s from %s.\n", name, path)
		return err
	})
}

func newUserListCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "ls",
		Short: "List the users and their roles",
		Long: `List the users in the users file and their roles. If the file has invalid lines,
the command also reports those and exits with code 1.`,
		Example: "  natstomp user ls",
		Args:    cli.MaxArgs(0),
	}
	return withUsersFile(c, p, func(path string, _ []string) error {
		content, err := cli.ReadFile(path)
		if err != nil {
			return err
		}
		entries, parseErr := auth.NewUsersFile(content).Entries(path)
		table := cli.NewTable(p.Stdout)
		table.Row("USER\tROLES")
		for _, e := range entries {
			table.Rowf("%s\t%s", e.Name, cmp.Or(strings.Join(e.Roles, ","), "-"))
		}
		return errors.Join(table.Flush(), parseErr)
	})
}
