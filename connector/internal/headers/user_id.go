package headers

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router/compat"
)

// CheckUserID returns an error if a SEND has a user-id header whose value is not userName.
func CheckUserID(f *frame.Frame, userName string) error {
	for _, h := range f.Headers {
		if string(h.Name) == "user-id" && string(h.Value) != userName {
			return Refuse(f, compat.ForeignUserID, "user-id")
		}
	}
	return nil
}
