package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// The geometry of the picture in pixels, and its colors.
const (
	plotTop, plotBottom = 64.0, 264.0
	kvdColor, etcdColor = "#0b6bcb", "#8c959f"
)

// plot is a picture in progress. Its panels share one vertical scale, which starts at 0.
type plot struct {
	strings.Builder
	step, top float64 // operations per second between grid lines, and at the top
}

// newPlot returns an empty picture whose scale has room for the values, one of which must be positive.
func newPlot(values []float64) *plot {
	highest := slices.MaxFunc(values, cmp.Compare) // ignores NaN
	p := &plot{step: math.Pow(10, math.Floor(math.Log10(highest)))}
	if highest < 3*p.step {
		p.step /= 2
	}
	p.top = p.step * math.Ceil(highest/p.step)
	p.WriteString(`<svg xmlns="http://www.w3.org/2000/svg" width="880" height="336" viewBox="0 0 880 336" font-family="sans-serif" font-size="12" fill="#24292f">` + "\n")
	p.box(0, 0, 880, 336, "#fff")
	return p
}

func (p *plot) y(rate float64) float64 { return plotBottom - (plotBottom-plotTop)*rate/p.top }

func (p *plot) text(x, y float64, anchor, text string) {
	fmt.Fprintf(p, "<text x=\"%.0f\" y=\"%.0f\" text-anchor=%q>%s</text>\n", x, y, anchor, text)
}

func (p *plot) box(x, y, width, height float64, color string) {
	fmt.Fprintf(p, "<rect x=\"%.0f\" y=\"%.0f\" width=\"%.0f\" height=\"%.0f\" fill=%q/>\n", x, y, width, height, color)
}

func (p *plot) panel(left, width float64, title string) {
	p.text(left, 26, "start", `<tspan font-size="14" font-weight="bold">`+title+"</tspan>")
	for rate := 0.0; rate <= p.top; rate += p.step {
		p.box(left, p.y(rate), width, 1, "#e4e8ec")
		p.text(left-6, p.y(rate)+4, "end", format(rate))
	}
}

// line connects the rates, which lie at the horizontal positions xs.
func (p *plot) line(xs, rates []float64, color string) {
	fmt.Fprintf(p, `<polyline fill="none" stroke=%q stroke-width="2" stroke-linejoin="round" points="`, color)
	for i, rate := range rates {
		fmt.Fprintf(p, "%.0f,%.0f ", xs[i], p.y(rate))
	}
	p.WriteString("\"/>\n")
}

// finish adds the footer, and returns the SVG document.
func (p *plot) finish(footer string) string {
	p.text(440, 324, "middle", footer)
	return p.String() + "</svg>\n"
}
