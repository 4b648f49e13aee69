package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"golang.org/x/term"

	"github.com/natstomp/natstomp/connector/textfile"
)

// ReadNewPassword asks for a password twice, without showing it. If stdin is not a terminal, it returns the first line
// of stdin instead.
func (p Process) ReadNewPassword() (string, error) {
	if !IsTerminal(p.Stdin) {
		password, err := textfile.ReadSecretLine(p.Stdin)
		if err != nil {
			return "", fmt.Errorf("reading the password: %w", err)
		}
		if password == "" {
			return "", errors.New("no password on standard input; to be asked for one, run the command in a terminal (docker exec -it)")
		}
		return password, nil
	}
	password, err := p.promptForPassword("Password: ")
	if err != nil {
		return "", err
	}
	repeated, err := p.promptForPassword("Repeat the password: ")
	if err == nil && repeated != password {
		err = errors.New("the passwords do not match")
	}
	return password, err
}

// promptForPassword reads a line from the terminal with echo turned off. After Ctrl-C, it turns echo on again and
// returns an error. The read then continues in the background until the process exits.
func (p Process) promptForPassword(prompt string) (string, error) {
	fd := int(p.Stdin.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", fmt.Errorf("reading the password: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	// Errors from writing to stderr are ignored, because there is no other place to report them.
	_ = WriteWithTimeout(p.Stderr, prompt)
	defer func() { _ = WriteWithTimeout(p.Stderr, "\n") }()
	var password []byte
	readResult := make(chan error, 1)
	go func() {
		var err error
		password, err = term.ReadPassword(fd)
		readResult <- err
	}()
	select {
	case err := <-readResult:
		if err != nil {
			return "", fmt.Errorf("reading the password: %w", err)
		}
		return string(password), nil
	case <-ctx.Done():
		return "", errors.Join(errors.New("canceled"), term.Restore(fd, state))
	}
}
