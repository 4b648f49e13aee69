package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate/importer"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/safetext"
)

func newConfigCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "config FILE... --out DIR",
		Short: "Translate the configuration of ActiveMQ, RabbitMQ or KubeMQ",
		Long: `Translate the configuration of ActiveMQ Classic or RabbitMQ, or the access rules
of KubeMQ. The command writes natstomp.yaml, users.txt and policy.csv. It prints
a report of everything that it did not carry over, and saves it as report.txt.
Read the report before you start natstomp. The rules are in
https://natstomp.github.io/natstomp/reference/migration/.

For ActiveMQ, give activemq.xml and, if it uses them, login.config, the users
and groups files, and credentials.properties. For RabbitMQ, give the output of
"rabbitmqctl export_definitions", and optionally rabbitmq.conf. For KubeMQ, give
the JSON array of access rules, which may be in base64.`,
		Example: `  natstomp migrate config activemq.xml login.config users.properties groups.properties --out conf
  natstomp migrate config definitions.json rabbitmq.conf --out conf
  natstomp migrate config policy.json --out conf`,
	}
	out := c.Flags().String("out", "", "the `directory` for the result; it is created if necessary")
	force := c.Flags().Bool("force", false, "replace the files of an earlier run")
	c.RunE = func(c *cobra.Command, paths []string) error {
		if len(paths) == 0 || *out == "" {
			return cli.NewUsageError(c, errors.New("give the files of the old broker, and a directory with --out"))
		}
		dir, err := filepath.Abs(*out)
		if err != nil {
			return err
		}
		files, err := importer.Translate(paths, dir)
		if err != nil {
			return err
		}
		if err := writeFiles(dir, files, *force); err != nil {
			return err
		}
		if err := settings.Check(files[importer.ConfigFile]); err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "%sThis report is also in %s. To start the broker:\n    natstomp serve --config %s\n",
			files[importer.ReportFile], filepath.Join(*out, importer.ReportFile),
			safetext.QuoteForShell(filepath.Join(*out, importer.ConfigFile)))
		return err
	}
	return c
}

// writeFiles writes the files to dir. Without force, it writes none of them if one exists.
func writeFiles(dir string, files map[string][]byte, force bool) error {
	for name := range files {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil && !force {
			return fmt.Errorf("%s already has files of an earlier run; use --force to replace them", dir)
		}
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	for name, content := range files {
		path, mode := filepath.Join(dir, name), fs.FileMode(0o644)
		if name == importer.UsersFile {
			mode = 0o600
		}
		_ = os.Remove(path) // An existing file would keep its mode. WriteFile reports any real problem.
		if err := os.WriteFile(path, content, mode); err != nil {
			return err
		}
	}
	return nil
}
