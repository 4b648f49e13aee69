package cluster

import (
	"testing"
	"time"
)

func TestDiskJudge(t *testing.T) {
	const ms, isOld = time.Millisecond, -1
	for name, tt := range map[string]struct {
		wasSlow        bool
		total, longest time.Duration
		others         []time.Duration
		want           bool
	}{
		"short stalls":         {false, 600 * ms, 250 * ms, []time.Duration{0, 20 * ms}, true},
		"long stalls":          {false, 10_000 * ms, 5000 * ms, []time.Duration{0, 1000 * ms}, true},
		"one long stall":       {false, 5100 * ms, 5000 * ms, []time.Duration{0, 0}, false},
		"all disks are busy":   {false, 9000 * ms, 500 * ms, []time.Duration{4000 * ms, 3000 * ms}, false},
		"one disk is idle":     {false, 9000 * ms, 500 * ms, []time.Duration{8000 * ms, 0}, false},
		"two of five are slow": {false, 9000 * ms, 500 * ms, []time.Duration{8000 * ms, 0, 0, 0}, true},
		"another node is down": {false, 9000 * ms, 500 * ms, []time.Duration{0}, true},
		"older versions":       {false, 9000 * ms, 500 * ms, []time.Duration{isOld, isOld}, false},
		"nearly recovered":     {true, 250 * ms, 250 * ms, []time.Duration{0, 0}, true},
		"recovered":            {true, 100 * ms, 100 * ms, []time.Duration{0, 0}, false},
		"the others catch it":  {true, 9000 * ms, 500 * ms, []time.Duration{8000 * ms, 8000 * ms}, false},
	} {
		reportByName := map[string]*report{"self": {Disk: &diskReport{}}}
		for i, stalls := range tt.others {
			r := &report{Disk: &diskReport{Stalls: stalls}}
			if stalls == isOld {
				r.Disk = nil
			}
			reportByName[string(rune('a'+i))] = r
		}
		var j diskJudge
		if tt.wasSlow {
			j.slowReportCount = minSlowReports
		}
		for i := 1; i <= minSlowReports; i++ {
			want := tt.want && (tt.wasSlow || i == minSlowReports)
			if got := j.judge(tt.total, tt.longest, "self", reportByName); got.IsSlow != want {
				t.Errorf("%s: report %d is %+v", name, i, got)
			}
		}
	}
}
