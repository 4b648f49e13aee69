package dataformat

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// Current is the format that this version writes. It changes when an older natstomp would misread the data.
	Current = 3
	// Unknown is the format of data that has not been examined yet.
	Unknown = -1
	// MetadataKey is the key in the metadata of a stream that holds a State.
	MetadataKey = "natstomp_format"
)

// ErrNewer means that a later version of natstomp has written the data.
var ErrNewer = errors.New("use the version that wrote the data")

// State is the format of stored data.
type State struct {
	Format int
	// IsMigrating is true if some streams may already have a later format, or be incomplete.
	IsMigrating bool
}

// String returns the stored form of s, such as "1", or "1 to 2" during a migration. Versions that cannot finish the
// migration refuse the second form.
func (s State) String() string {
	if s.IsMigrating {
		return fmt.Sprintf("%d to %d", s.Format, Current)
	}
	return strconv.Itoa(s.Format)
}

// ParseState is the inverse of State.String. Its errors continue a sentence that names the data. They wrap ErrNewer if
// this version cannot read the data.
func ParseState(text string) (State, error) {
	from, to, isMigrating := strings.Cut(strings.TrimSpace(text), " to ")
	if !isMigrating {
		to = from
	}
	format, formatErr := strconv.Atoi(from)
	target, targetErr := strconv.Atoi(to)
	if formatErr != nil || targetErr != nil || format < 0 || isMigrating && target <= format {
		return State{}, fmt.Errorf("is damaged; it must hold the number of the data's format, "+
			"which is %d if this version of natstomp wrote the data", Current)
	}
	if target > Current {
		return State{}, fmt.Errorf("has format %d, but this version of natstomp reads format %d and older ones; %w", target, Current, ErrNewer)
	}
	return State{Format: format, IsMigrating: isMigrating}, nil
}

// Blocks reports whether a node must not use a channel or subject until the data has the current format. If it is true
// for the empty name, the node must not change any stream.
func (s State) Blocks(name string) bool {
	if s.Format == Current {
		return false
	}
	if s.Format == Unknown || s.IsMigrating {
		return true
	}
	return slices.ContainsFunc(steps[s.Format:], func(s step) bool { return s.changesName(name) })
}
