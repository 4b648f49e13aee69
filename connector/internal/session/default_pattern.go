package session

import (
	"sync"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// maxGuessed bounds the destinations that guessed remembers.
const maxGuessed = 1_000

// guessed remembers the channels that clients have sent to without a prefix that is known. Such a message is accepted and
// may be lost where nobody looks for it, so each of them is logged once.
type guessed struct {
	mu       sync.Mutex
	channels map[string]struct{} // guarded by mu
}

// first says whether a channel is new, and whether it is the last one that is remembered.
func (g *guessed) first(channel string) (first, last bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.channels[channel]; known || len(g.channels) == maxGuessed {
		return false, false
	}
	if g.channels == nil {
		g.channels = make(map[string]struct{})
	}
	g.channels[channel] = struct{}{}
	return true, len(g.channels) == maxGuessed
}

// noteGuess logs the first SEND to a destination that destinations.default_pattern takes.
func (e *Env) noteGuess(destination, channel string) {
	if !e.Router.Guessed(destination) {
		return
	}
	first, last := e.guessed.first(channel)
	if first {
		e.Logs.Log.Warn("destination without a known prefix, taken as destinations.default_pattern says",
			"destination", clienterr.Printable(destination), "default_pattern", e.DefaultPattern)
	}
	if last {
		e.Logs.Log.Warn("too many destinations without a known prefix, further ones are not logged", "logged", maxGuessed)
	}
}
