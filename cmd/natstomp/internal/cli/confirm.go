package cli

import (
	"bufio"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// AddYesFlag adds --yes to a command that calls Confirm, and returns a pointer to the flag's value.
func AddYesFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("yes", false, "do not ask for confirmation")
}

// Confirm prints the question to stderr, and returns an error unless the next line on stdin is "y" or "yes".
func (p Process) Confirm(question string) error {
	if err := WriteWithTimeout(p.Stderr, question+" [y/N] "); err != nil {
		return err
	}
	input, err := bufio.NewReader(p.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if s := strings.ToLower(strings.TrimSpace(input)); s != "y" && s != "yes" {
		return errors.New("canceled; enter y to confirm, or use --yes")
	}
	return nil
}
