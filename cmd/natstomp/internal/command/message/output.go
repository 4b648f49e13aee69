package message

import (
	"io"
	"slices"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/safetext"
)

// printMessage prints a message in the given format: "raw" is the body followed by a newline, and "json" is one object
// on one line.
func printMessage(w io.Writer, format string, f *frame.Frame) error {
	if format == "raw" {
		_, err := w.Write(append(slices.Clip(f.Body), '\n'))
		return err
	}
	return safetext.NewJSONEncoder(w).Encode(newJSONMessage(f))
}

// jsonMessage is the JSON form of a message. A body that is not valid UTF-8 goes into BinaryBody, which is encoded as
// base64.
type jsonMessage struct {
	Destination string            `json:"destination,omitempty"`
	Headers     map[string]string `json:"headers"`
	Body        *string           `json:"body,omitempty"`
	BinaryBody  []byte            `json:"body_base64,omitempty"`
}

func newJSONMessage(f *frame.Frame) jsonMessage {
	m := jsonMessage{Destination: f.Get("destination"), Headers: make(map[string]string, len(f.Headers))}
	for _, h := range f.Headers {
		if _, isDuplicate := m.Headers[string(h.Name)]; !isDuplicate && string(h.Name) != "destination" {
			m.Headers[string(h.Name)] = string(h.Value)
		}
	}
	if utf8.Valid(f.Body) {
		text := string(f.Body)
		m.Body = &text
	} else {
		m.BinaryBody = f.Body
	}
	return m
}
