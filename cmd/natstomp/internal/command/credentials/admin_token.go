package credentials

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/auth"
)

// serviceWorkingDir is the working directory of the systemd service (deploy/natstomp.service).
const serviceWorkingDir = "/var/lib/natstomp"

// tokenNamePattern matches the names that need no escaping in YAML, in a shell or in a comma-separated list.
var tokenNamePattern = regexp.MustCompile(`^[\pL\pN_.@-]+$`)

// installInstructions is the format of the text that explains how to use a new token. Its arguments are the token's
// name, role and entry.
const installInstructions = `
This is the admin token of %[1]s, with the role %[2]s. It is not shown again.
To make natstomp accept it, add its hash to the configuration of each node, and
restart the nodes:

  listeners:
    admin:
      tokens:
        - "%[3]s"

Or set the environment variable, which takes a comma-separated list (in a
Compose file, write each $ as $$):

  NATSTOMP_LISTENERS_ADMIN_TOKENS='%[3]s'

Once a node has a configured token, it no longer accepts a generated token, nor
local callers without credentials.
`

// NewAdminTokenCommand returns the admin-token command.
func NewAdminTokenCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "admin-token [NAME]",
		Short: "Create a token for the web UI and the admin API",
		Long: `Create a random token for the web UI, the admin API and the admin commands. NAME
identifies the token in the audit log, and is "admin" by default.

The command prints the token to standard output. It prints the entry for the
setting listeners.admin.tokens to standard error. Add that entry to the
configuration of each node, and restart the nodes. To revoke the token, remove
the entry and restart again.

With --show-generated, the command creates nothing. It prints the token that the
node on this machine has generated because no token is configured. Use sudo if
systemd runs the node.`,
		Example: `  natstomp admin-token ann > ann.token
  natstomp admin-token prometheus --role read
  natstomp admin-token --show-generated`,
		Args: cli.MaxArgs(1),
	}
	role := c.Flags().String("role", auth.RoleOperate, "`role` of the token: read (view only) or operate (full access)")
	outputFormat := c.Flags().String("output", "text", "output `format`: text, or json with the fields token and entry")
	showGenerated := c.Flags().Bool("show-generated", false, "print the node's generated token")
	source := settings.AddFlags(c, p)
	source.HideFlagsExcept("nats.embedded.store_dir")
	c.RunE = func(_ *cobra.Command, args []string) error {
		name := "admin"
		if len(args) > 0 {
			name = args[0]
		}
		var err error
		switch {
		case *showGenerated && (len(args) > 0 || c.Flags().Changed("role") || c.Flags().Changed("output")):
			err = errors.New("--show-generated cannot be used with a name, --role or --output")
		case *showGenerated:
			return printGeneratedToken(p, source)
		case *role != auth.RoleRead && *role != auth.RoleOperate:
			err = fmt.Errorf("invalid --role %q: must be read or operate", *role)
		case *outputFormat != "text" && *outputFormat != "json":
			err = fmt.Errorf("invalid --output %q: must be text or json", *outputFormat)
		case !tokenNamePattern.MatchString(name):
			err = fmt.Errorf("invalid name %q: must consist of letters, digits and the characters _ . @ -", name)
		default:
			return createAdminToken(p, name, *role, *outputFormat == "json")
		}
		return cli.NewUsageError(c, err)
	}
	return c
}

func createAdminToken(p cli.Process, name, role string, printJSON bool) error {
	token := rand.Text()
	entry, err := auth.NewEntry(name, token, []string{role})
	if err != nil {
		return err
	}
	if printJSON {
		return json.NewEncoder(p.Stdout).Encode(map[string]string{"token": token, "entry": entry.String()})
	}
	if _, err := fmt.Fprintln(p.Stdout, token); err != nil {
		return err
	}
	_, err = fmt.Fprintf(p.Stderr, installInstructions, name, role, entry)
	return err
}

func printGeneratedToken(p cli.Process, source *settings.Source) error {
	config, err := source.Lookup("nats.embedded.store_dir")
	if err != nil {
		return err
	}
	if len(config.Listeners.Admin.Tokens) > 0 {
		return errors.New("the node has no generated token, because listeners.admin.tokens is set")
	}
	token, err := findGeneratedToken(config.NATS.Embedded.StoreDir, serviceWorkingDir)
	if err == nil {
		_, err = fmt.Fprintln(p.Stdout, token)
	}
	return err
}

// findGeneratedToken returns the generated token in storeDir. A relative storeDir is looked up in the current directory
// first, and then in serviceDir.
func findGeneratedToken(storeDir, serviceDir string) (auth.AdminToken, error) {
	dirs, hint := []string{storeDir}, ""
	if _, err := os.Lstat(serviceDir); err == nil { // Only root can follow the link that systemd creates.
		hint = "use sudo if systemd runs the node; "
		if !filepath.IsAbs(storeDir) {
			dirs = append(dirs, filepath.Join(serviceDir, storeDir))
		}
	}
	var paths []string
	for _, dir := range dirs {
		if token := auth.ReadStoredAdminToken(dir); token != "" {
			return token, nil
		}
		paths = append(paths, auth.StoredAdminTokenPath(dir))
	}
	return "", fmt.Errorf("no readable token in %s; %sa node generates one only if clients must log in or other machines can reach its admin listener",
		strings.Join(paths, " or "), hint)
}
