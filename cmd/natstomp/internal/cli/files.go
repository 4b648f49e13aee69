package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// ReadSecret returns the contents of a file that holds a passcode, token or key, without one trailing newline.
func ReadSecret(file string) (string, error) {
	text, err := os.ReadFile(filepath.Clean(file))
	if err != nil {
		return "", fmt.Errorf("reading the secret file: %w", err)
	}
	return strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"), nil
}

// FileErrorReason returns the text of a file error without the operation and the path, for messages that already name
// the file.
func FileErrorReason(err error) string {
	var pathError *os.PathError
	if errors.As(err, &pathError) {
		return pathError.Err.Error()
	}
	return err.Error()
}

// ReadFile is like os.ReadFile, but its error has the form "name: cannot be read: reason".
func ReadFile(name string) ([]byte, error) {
	content, err := os.ReadFile(filepath.Clean(name))
	if err != nil {
		return nil, fmt.Errorf("%s: cannot be read: %s", name, FileErrorReason(err))
	}
	return content, nil
}

// ReadBody returns the message body given by the second argument. It is empty if there is no such argument, and read
// from stdin if the argument is "-".
func (p Process) ReadBody(args []string) ([]byte, error) {
	if text := strings.Join(args[1:], ""); text != "-" {
		return []byte(text), nil
	}
	body, err := io.ReadAll(p.Stdin)
	if err != nil {
		return nil, fmt.Errorf("reading the body: %w", err)
	}
	return body, nil
}
