package share_test

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/share"
)

func TestLimit(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		owner    string
		total    int
		fraction float64
		want     int
	}{
		{"eve", 1_000, 0.9, 900},
		{"eve", 100, 0.29, 29},
		{"eve", 2, 0.9, 1},
		{"eve", 10, 0.001, 1},
		{"eve", 10, 1, 0},
		{"eve", 0, 0.9, 0},
		{"", 10, 0.9, 0},
	} {
		if got := share.Limit(tt.owner, tt.total, tt.fraction); got != tt.want {
			t.Errorf("Limit(%q, %d, %v) = %d, want %d", tt.owner, tt.total, tt.fraction, got, tt.want)
		}
	}
}
