package peertoken

import (
	"crypto/sha256"
	"testing"
	"time"
)

func TestTokensAreReplacedAndExpire(t *testing.T) {
	var s Set
	start := time.Now()
	announce := func(node, token string, after time.Duration) {
		digest := sha256.Sum256([]byte(token))
		s.add(append(digest[:], node...), start.Add(after))
	}
	expect := func(token string, want bool) {
		t.Helper()
		if got := s.Contains(token); got != want {
			t.Errorf("Contains(%q) = %v, want %v", token, got, want)
		}
	}
	s.add([]byte("short"), start)
	announce("a", "old", 0)
	announce("b", "other", 0)
	expect("old", true)
	announce("a", "new", retention)
	expect("old", false)
	expect("other", true)
	announce("a", "new", retention+time.Second)
	expect("other", false)
	expect("new", true)
}
