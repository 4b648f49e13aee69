package judges

import (
	"bufio"
	"bytes"
	"io"
	"strings"

	"github.com/go-stomp/stomp/v3/frame"
)

var unescapersByVersion = map[string]*strings.Replacer{
	"1.1": strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\c`, ":"),
	"1.0": strings.NewReplacer(),
}

// readByVersion returns a function that reads frames with the escapes and line endings of the connection's version.
// [frame.Reader] always uses those of STOMP 1.2, which hides what older clients receive.
func readByVersion(source io.Reader) func() (*frame.Frame, error) {
	var received bytes.Buffer
	var unescaper *strings.Replacer
	buffered := bufio.NewReader(io.TeeReader(source, &received))
	r := frame.NewReaderSize(buffered, buffered.Size()) // With this size, it adds no buffer of its own.
	return func() (*frame.Frame, error) {
		f, err := r.Read()
		head, _, _ := strings.Cut(string(received.Next(received.Len()-buffered.Buffered())), "\n\n")
		if f != nil && f.Command == frame.CONNECTED {
			unescaper = unescapersByVersion[f.Header.Get(frame.Version)]
		} else if f != nil && unescaper != nil {
			f.Header = frame.NewHeader()
			for _, line := range strings.Split(head, "\n")[1:] {
				name, value, _ := strings.Cut(line, ":")
				f.Header.Add(unescaper.Replace(name), unescaper.Replace(value))
			}
		}
		return f, err
	}
}
