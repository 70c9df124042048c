package placement

import (
	"slices"
	"strings"
)

// Preferences lists the locality prefixes in which leaders belong, best first (rule Z17).
type Preferences [][]string

// ParsePreferences parses prefixes that are joined by commas, as their tiers are. Every prefix starts
// with the coarsest tier, so that tier's name separates them: "region=a,zone=1,region=b" has two.
func ParsePreferences(text string) (all Preferences) {
	first := ""
	for tier := range strings.SplitSeq(text, ",") {
		tier = strings.TrimSpace(tier)
		name, _, _ := strings.Cut(tier, "=")
		switch {
		case tier == "":
		case all == nil || name == first:
			first = name
			all = append(all, []string{tier})
		default:
			all[len(all)-1] = append(all[len(all)-1], tier)
		}
	}
	return all
}

// Of returns the preference for a locality: the higher, the better, and 0 if no prefix matches.
func (all Preferences) Of(locality string) int {
	for i, prefix := range all {
		if hasPrefix(locality, prefix) {
			return len(all) - i
		}
	}
	return 0
}

func hasPrefix(locality string, prefix []string) bool {
	return sharedTiers(tiers(Candidate{Locality: locality}), prefix) == len(prefix)
}

// keepsPreferred reports whether the partition still has a voter as preferred as from, after that
// node's replica has moved to another node.
func (part *partition) keepsPreferred(from, to *Node) bool {
	return to.preference >= from.preference ||
		slices.ContainsFunc(part.voters, func(n *Node) bool { return n != from && n.preference >= from.preference })
}
