package headers

import (
	"math"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
)

// RequestOptions parses the timeout and correlation-id headers of a request to /command or /query. The timeout is
// maxTimeout if its header is absent or larger. correlationID is nil if its header is absent. An invalid timeout
// returns a client error.
func RequestOptions(f *frame.Frame, maxTimeout time.Duration) (timeout time.Duration, correlationID *string, err error) {
	timeout, hasTimeout, err := Milliseconds(f, "timeout", time.Millisecond, math.MaxInt64)
	if err != nil {
		return 0, nil, err
	}
	if !hasTimeout || timeout > maxTimeout {
		timeout = maxTimeout
	}
	if id, ok := f.Lookup("correlation-id"); ok {
		correlationID = new(string(id))
	}
	return timeout, correlationID, nil
}
