package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/connector/textfile"
)

// ReadSecret returns the passcode, token or key in a file. See [textfile.ReadSecret].
func ReadSecret(file string) (string, error) {
	text, err := textfile.ReadSecret(file)
	if err != nil {
		return "", fmt.Errorf("reading the secret file: %w", err)
	}
	return text, nil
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

// ReadFile reads a text file of at most textfile.MaxSize. Its error has the form "name: cannot be read: reason".
func ReadFile(name string) ([]byte, error) {
	content, err := textfile.Read(name, textfile.MaxSize)
	if err != nil {
		return nil, fmt.Errorf("%s: cannot be read: %s", name, FileErrorReason(err))
	}
	return content, nil
}

// ReadBody returns the message body given by the second argument. It is empty if there is no such argument, and read
// from stdin if the argument is "-". A body is not text, so its bytes stay as they are.
func (p Process) ReadBody(args []string) ([]byte, error) {
	if text := strings.Join(args[1:], ""); text != "-" {
		return []byte(text), nil
	}
	body, err := io.ReadAll(io.LimitReader(p.Stdin, int64(resolve.MaxBodySize)+1))
	if err != nil {
		return nil, fmt.Errorf("reading the body: %w", err)
	}
	if len(body) > int(resolve.MaxBodySize) {
		return nil, fmt.Errorf("the body is larger than the limit of %v", resolve.MaxBodySize)
	}
	return body, nil
}
