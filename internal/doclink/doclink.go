// Package doclink extracts relative links and heading anchors from the repository's Markdown files.
// The release archives use it to collect the documentation, and test/repo/docs to find dead links.
//
// It supports the Markdown that the repository uses: inline links, fenced code blocks and headings
// that start with "#".
package doclink

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

// Link is the target of a relative link.
type Link struct {
	Path   string // slash-separated, relative to the repository root
	Anchor string // without the "#"; empty for a link to the whole file
}

var (
	codeSpan    = regexp.MustCompile("``.*?``|`[^`]*`")
	linkTarget  = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)
	heading     = regexp.MustCompile(`^#{1,6}\s+(.*)`)
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// Links returns the relative links and images in text, which is the content of the file name.
func Links(name, text string) []Link {
	var links []Link
	for _, line := range prose(text) {
		for _, m := range linkTarget.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, ""), -1) {
			switch file, anchor, _ := strings.Cut(m[1], "#"); {
			case file == "":
				links = append(links, Link{name, anchor})
			case !strings.Contains(file, ":"): // not a URL
				links = append(links, Link{path.Join(path.Dir(name), file), anchor})
			}
		}
	}
	return links
}

// Anchors returns the anchors that GitHub generates for the headings in text.
func Anchors(text string) []string {
	var anchors []string
	seen := map[string]int{}
	for _, line := range prose(text) {
		m := heading.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		title := strings.ToLower(linkTarget.ReplaceAllString(m[1], ""))
		anchor := strings.ReplaceAll(punctuation.ReplaceAllString(title, ""), " ", "-")
		if n := seen[anchor]; n > 0 {
			anchors = append(anchors, fmt.Sprintf("%s-%d", anchor, n))
		} else {
			anchors = append(anchors, anchor)
		}
		seen[anchor]++
	}
	return anchors
}

// prose returns the trimmed lines of text that are outside fenced code blocks.
func prose(text string) []string {
	var lines []string
	fenced := false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "```") {
			fenced = !fenced
		} else if !fenced {
			lines = append(lines, line)
		}
	}
	return lines
}
