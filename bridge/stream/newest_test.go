package stream

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestFindNewest checks the result and the amount of work on streams in which dense runs alternate with long gaps.
func TestFindNewest(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2_000 {
		var stored []uint64
		var last uint64
		for range random.IntN(6) {
			for range random.IntN(1 << random.IntN(11)) {
				last++
				stored = append(stored, last)
			}
			last += random.Uint64N(1 << random.IntN(40))
		}
		n, calls := 1+random.IntN(1<<random.IntN(10)), 0
		got, err := findNewest(1, last, n, func(from, to uint64, limit int) ([]uint64, error) {
			if calls++; calls > 2*bits.Len64(last)+1 || limit > 2*n {
				t.Fatalf("call %d asks for %d messages to find %d among %d sequences", calls, limit, n, last)
			}
			start, _ := slices.BinarySearch(stored, from)
			end, _ := slices.BinarySearch(stored, to+1)
			return stored[start:min(end, start+limit)], nil
		})
		want := uint64(1)
		if len(stored) >= n {
			want = stored[len(stored)-n]
		}
		if got != want || err != nil {
			t.Fatalf("the newest %d of %d messages begin at %d (error %v), want %d", n, len(stored), got, err, want)
		}
	}
}
