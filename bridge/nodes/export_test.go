package nodes

import "time"

// SetResponseTimeout changes how long a request waits for the responses of known nodes.
func (g *Group) SetResponseTimeout(timeout time.Duration) { g.responseTimeout = timeout }
