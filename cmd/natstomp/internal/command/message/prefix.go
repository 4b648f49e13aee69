package message

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// warnIfUnprefixed writes a warning to w for each destination in a list whose prefix natstomp does not know. That is
// often a typo, and by default the server accepts it as a topic. Other brokers have other prefixes.
func warnIfUnprefixed(w io.Writer, c *client.Conn, destinations string, headers []frame.Header) {
	hasType := slices.ContainsFunc(headers, func(h frame.Header) bool {
		return string(h.Name) == "destination-type" || string(h.Name) == "subscription-type"
	})
	if hasType || !strings.HasPrefix(c.ServerName, "natstomp/") || destinations == access.TokenRefreshDestination {
		return
	}
	for destination := range strings.SplitSeq(destinations, ",") {
		if router.UsesDefaultPattern(destination) {
			_, _ = fmt.Fprintf(w, "warning: %s has no known prefix such as /queue/ or /topic/, "+
				"so destinations.default_pattern decides its type (by default a topic)\n", destination)
		}
	}
}
