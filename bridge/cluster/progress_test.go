package cluster

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressCheck(t *testing.T) {
	const never = 0
	for name, tt := range map[string]struct {
		progress     func(step int) string
		bytesPerStep int64
		gap, want    time.Duration
	}{
		"fewer moves":   {func(i int) string { return fmt.Sprint("moving replicas: ", 1000-i) }, 0, time.Second, never},
		"long copy":     {func(int) string { return "copying streams: 1" }, 100 << 10, time.Second, never},
		"stuck copy":    {func(int) string { return "copying streams: 1" }, 0, time.Second, 2 * time.Minute},
		"failing moves": {func(i int) string { return fmt.Sprint("moving replicas: 3", retryNote, i) }, 1 << 20, time.Second, 2 * time.Minute},
		"circles":       {func(i int) string { return fmt.Sprint("moving leaders: ", i%3) }, 0, time.Second, 2*time.Minute + 2*time.Second},
		"interrupted":   {func(int) string { return "copying streams: 1" }, 0, time.Minute, never},
		"finished":      {func(i int) string { return []string{"moving leaders: 1", ""}[i%2] }, 0, time.Second, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			var check progressCheck
			start := time.Now()
			got := time.Duration(never)
			for step := 0; step < 1000 && got == never; step++ {
				nodes := []Node{{Name: "a", Store: &Store{UsedBytes: int64(step) * tt.bytesPerStep}}, {Name: "down"}}
				if err := check.recordStep(time.Now(), tt.progress(step), nodes); errors.Is(err, ErrUnsafe) {
					got = time.Since(start)
				}
				time.Sleep(tt.gap)
			}
			if got != tt.want {
				t.Errorf("%s: stopped after %v, want %v", name, got, tt.want)
			}
			if err := check.recordStep(time.Now(), tt.progress(0), nil); err != nil {
				t.Errorf("%s: the next attempt fails: %v", name, err)
			}
		})
	}
}
