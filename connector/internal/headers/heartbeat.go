package headers

import (
	"regexp"
	"strings"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// twoIntegers matches every heart-beat header that ActiveMQ, RabbitMQ or frame.ParseHeartbeat accepts.
var twoIntegers = regexp.MustCompile(`^\s*[+-]?\d+\s*,\s*[+-]?\d+[\s,]*$`)

// CheckHeartbeat returns an error if the dialect refuses the heart-beat header of the CONNECT frame f.
func (d Dialect) CheckHeartbeat(f *frame.Frame) error {
	if value, ok := f.Lookup("heart-beat"); ok && d.IsForeign() && !twoIntegers.Match(value) {
		return clienterr.Newf("header heart-beat must be two whole numbers of milliseconds, such as 10000,10000")
	}
	return nil
}

// IsIgnoredHeartbeat reports whether the value of a heart-beat header asks for something, but cannot be parsed.
func IsIgnoredHeartbeat(value string) bool {
	return strings.Trim(value, "0, \t") != "" && frame.ParseHeartbeat(value) == frame.Heartbeat{}
}
