package config

import (
	"strings"
)

// FieldError is one thing that is wrong with a Config.
type FieldError struct {
	// Path is the key at fault, such as "limits.body" or "queues.settings[0].queue".
	Path string
	// Value is the offending value as text, shortened; empty where there is none or where it is secret.
	Value string
	// Reason says what is wrong, to be read after path and value.
	Reason string
	// Hint says what to do about it; may be empty.
	Hint string
}

// Error returns the fault on one line.
func (f FieldError) Error() string {
	text := f.Path + ": "
	if f.Value != "" {
		text += f.Value + " "
	}
	text += f.Reason
	if f.Hint != "" {
		text += " (" + f.Hint + ")"
	}
	return text
}

// FieldErrors are all the faults of a Config, in the order of its keys. It is the type of the error of Validate.
type FieldErrors []FieldError

// Error returns the faults, one on each line.
func (f FieldErrors) Error() string {
	lines := make([]string, len(f))
	for i, fault := range f {
		lines[i] = fault.Error()
	}
	return strings.Join(lines, "\n")
}
