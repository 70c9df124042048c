package endurance

import "fmt"

// draw returns an SVG picture with one chart for each figure. Every chart starts at 0.
func draw(samples []sample) []byte {
	const columns, width, height, left, top, plotWidth, plotHeight = 3, 300, 120, 45, 28, 240, 70
	rows := (len(figures) + columns - 1) / columns
	b := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="11">
<rect width="100%%" height="100%%" fill="white"/>
`, columns*width, rows*height)
	for n, f := range figures {
		highest, points := 1.0, ""
		for i := range samples {
			highest = max(highest, f.of(&samples[i]))
		}
		for i := range samples {
			points += fmt.Sprintf("%.1f,%.1f ", plotWidth*float64(i+1)/float64(len(samples)), plotHeight*(1-f.of(&samples[i])/highest))
		}
		b = fmt.Appendf(b, `<g transform="translate(%d,%d)"><text y="-9" font-weight="bold">%s</text>
<path d="M0 0V%dH%d" fill="none" stroke="#999"/><polyline points="%s" fill="none" stroke="#1565c0"/>
<g text-anchor="end"><text x="-4" y="8">%.4g</text><text x="-4" y="%[4]d">0</text><text x="%[5]d" y="%[4]d" dy="13">%[8]d periods of %[9]v</text></g></g>
`, n%columns*width+left, n/columns*height+top, f.title, plotHeight, plotWidth, points, highest, *periods, period)
	}
	return append(b, "</svg>\n"...)
}
