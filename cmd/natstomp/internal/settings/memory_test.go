package settings

import (
	"slices"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

func TestMemoryLimitFromCgroup(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		cgroupMemory  uint64
		args          []string
		value, source string
	}{
		{0, nil, "0", "default"},
		{256 << 20, nil, "192MiB", "cgroup"},
		{8 << 30, []string{"--profile=activemq"}, "6GiB", "cgroup"},
		{500_000_000, nil, "357MiB", "cgroup"},
		{70 << 20, nil, "64MiB", "cgroup"},
		{256 << 20, []string{"--memory-limit=1GiB"}, "1GiB", "--memory-limit"},
		{256 << 20, []string{"--memory-limit=0"}, "0", "--memory-limit"},
	} {
		l := configInputs{args: tc.args}.newLoader(t)
		l.cgroupMemory = tc.cgroupMemory
		loaded, err := l.load("")
		if err != nil {
			t.Fatal(err)
		}
		got, err := loaded.Settings()
		want := connector.Setting{Key: "memory_limit", Value: tc.value, Source: tc.source}
		if err != nil || !slices.Contains(got, want) {
			t.Errorf("%+v: got %v, %v", tc, loaded.Config.MemoryLimit, err)
		}
	}
}
