package settings

import (
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/resolve"
)

// loadMemoryLimit derives memory_limit from the limit of the cgroup, unless it is set. A quarter is left for the
// executable, the kernel's socket buffers and the file cache, which the cgroup counts too.
func (l *loader) loadMemoryLimit() {
	const path, mebibyte = "memory_limit", 1 << 20
	if _, isSet := l.valuesByPath[path]; isSet || l.cgroupMemory == 0 {
		return
	}
	limit := connector.Size(l.cgroupMemory / mebibyte * 3 / 4 * mebibyte)
	l.set(path, max(limit, resolve.MinMemoryLimit), source{kind: sourceKindProfile, name: "cgroup"})
}
