package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// The layout of the chart, in pixels. Each workload is a panel with a title and one bar per broker.
const (
	panelsPerRow = 2
	panelWidth   = 480
	margin       = 20
	labelWidth   = 116
	maxBarWidth  = 260
	rowHeight    = 20
)

// chart returns an SVG bar chart of the results. Each workload has its own linear scale, because the results of the
// workloads differ by several orders of magnitude.
func (r report) chart() string {
	panelHeight := (len(r.brokers) + 2) * rowHeight
	width := margin + panelsPerRow*panelWidth
	height := margin + (len(r.workloads)+panelsPerRow-1)/panelsPerRow*panelHeight
	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d"
  font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">
<title>Benchmark results. Longer bars are better for rates, and shorter bars for times.</title>
<rect width="100%%" height="100%%" rx="6" fill="#ffffff"/>
`, width, height)
	for i, w := range r.workloads {
		fmt.Fprintf(&svg, "<g transform=\"translate(%d %d)\">\n", margin+i%panelsPerRow*panelWidth, margin+i/panelsPerRow*panelHeight)
		fmt.Fprintf(&svg, "  <text y=\"12\"><tspan font-weight=\"bold\">%s</tspan> (%s)</text>\n", html.EscapeString(w.name), w.unit)
		medians := r.medians(i)
		for j, median := range medians {
			color := "#afb8c1"
			if j == 0 {
				color = "#0969da" // The first broker is natstomp.
			}
			y, barWidth := (j+1)*rowHeight, maxBarWidth*median/slices.Max(medians)
			fmt.Fprintf(&svg, "  <text y=\"%d\">%s</text>", y+12, r.brokers[j].name)
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%.1f" height="15" fill="%s"/>`, labelWidth, y, barWidth, color)
			fmt.Fprintf(&svg, "<text x=\"%.1f\" y=\"%d\">%s</text>\n", labelWidth+barWidth+6, y+12, formatResult(median))
		}
		svg.WriteString("</g>\n")
	}
	svg.WriteString("</svg>\n")
	return svg.String()
}
