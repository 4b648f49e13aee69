package migrate

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

const (
	redrawInterval    = 200 * time.Millisecond
	maxBars, barWidth = 10, 24
)

// progress prints notices and, below them, a bar for each active route. It is safe for concurrent use.
type progress struct {
	out io.Writer

	mu         sync.Mutex
	active     []*route
	drawnLines int
}

// show gives r a bar until the returned function is called.
func (p *progress) show(r *route) (hide func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = append(p.active, r)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.active = slices.DeleteFunc(p.active, func(other *route) bool { return other == r })
	}
}

// noticef prints a line in place of the bars, which return with the next redraw.
func (p *progress) noticef(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replaceBars("natstomp: "+cli.SanitizeForTerminal(fmt.Sprintf(format, args...))+"\n", 0)
}

// drawBars redraws the bars until ctx is done, and then removes them. The output must be a terminal.
func (p *progress) drawBars(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-time.After(redrawInterval):
		case <-ctx.Done():
		}
		p.mu.Lock()
		var lines []string
		for _, r := range p.active[:min(len(p.active), maxBars)] {
			lines = append(lines, formatBar(r))
		}
		if len(p.active) > maxBars {
			lines = append(lines, fmt.Sprintf("and %d more\n", len(p.active)-maxBars))
		}
		p.replaceBars(strings.Join(lines, ""), len(lines))
		p.mu.Unlock()
	}
}

// replaceBars erases the bars and prints text, of which the next call erases the given number of lines.
func (p *progress) replaceBars(text string, lines int) {
	if p.drawnLines > 0 {
		text = fmt.Sprintf("\x1b[%dA\x1b[J", p.drawnLines) + text
	}
	p.drawnLines = lines
	_, _ = io.WriteString(p.out, text)
}

// formatBar returns the line for r. Beyond the counted messages, it only has the number of those that have moved.
func formatBar(r *route) string {
	moved, total := r.moved.Load(), r.total.Load()
	if total == 0 || moved > total {
		return fmt.Sprintf("%-30.30s %d moved\n", r, moved)
	}
	return fmt.Sprintf("%-30.30s [%-*s] %d/%d\n", r, barWidth, strings.Repeat("=", int(moved*barWidth/total)), moved, total)
}
