package natsfields

import (
	"strings"
	"sync"
	"testing"
)

// TestFieldsMatchServer fails if an upgrade of nats-server has changed a field. See docs/nats-server.md.
func TestFieldsMatchServer(t *testing.T) {
	if err := Check(); err != nil {
		t.Error(err)
	}
}

func TestMismatchIsNamed(t *testing.T) {
	type tapeStore struct{}
	_, missingType := findField[tapeStore, int]("mu")
	_, missingField := findField[fileStore, int]("spool")
	_, otherType := findField[fileStore, sync.Mutex]("mu")
	_, otherElement := findField[jsAccount, map[string]*consumer]("streams")
	for want, err := range map[string]error{
		"has no struct tapeStore":                           missingType,
		"fileStore has no field spool":                      missingField,
		"fileStore.mu is a sync.RWMutex, not a sync.Mutex":  otherType,
		"*server.stream, not a map[string]*server.consumer": otherElement,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
