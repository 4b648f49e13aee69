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
	copying := func(int) step { return step{state: "copying streams: 1"} }
	for name, tt := range map[string]struct {
		progress     func(number int) step
		bytesPerStep int64
		gap, want    time.Duration
	}{
		"fewer moves":   {func(i int) step { return step{fmt.Sprint("moving: ", 1000-i), true, nil} }, 0, time.Second, never},
		"long copy":     {copying, 100 << 10, time.Second, never},
		"stuck copy":    {copying, 0, time.Second, 2 * time.Minute},
		"failing moves": {func(i int) step { return step{"moving: 3", true, fmt.Errorf("error %d", i)} }, 1 << 20, time.Second, 2 * time.Minute},
		"circles":       {func(i int) step { return step{fmt.Sprint("moving: ", i%3), true, nil} }, 0, time.Second, 2*time.Minute + 2*time.Second},
		"interrupted":   {copying, 0, time.Minute, never},
		"finished":      {func(i int) step { return []step{{"moving: 1", true, nil}, {}}[i%2] }, 0, time.Second, never},
	} {
		synctest.Test(t, func(t *testing.T) {
			var check progressCheck
			start := time.Now()
			got := time.Duration(never)
			for i := 0; i < 1000 && got == never; i++ {
				nodes := []Node{{Name: "a", Store: &Store{UsedBytes: int64(i) * tt.bytesPerStep}}, {Name: "down"}}
				if err := check.recordStep(time.Now(), tt.progress(i), nodes); errors.Is(err, ErrUnsafe) {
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
