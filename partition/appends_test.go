package partition

import (
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

var storyPlaceholder = kv.Placeholder([]byte("log"), 1, 0)

// key returns the key for a word of a story.
func (s *story) key(word string) kv.Key {
	stamp, ok := strings.CutPrefix(word, "log#")
	if !ok {
		return kv.Key(word)
	}
	if stamp == "new" {
		return storyPlaceholder
	}
	return storyPlaceholder.At(s.stamp(stamp))
}

// showAppends is the inverse of story.key for all keys in the output of a story.
func showAppends(output string) string {
	names := []string{string(storyPlaceholder), "log#new", string(storyPlaceholder.OutcomeKey()), "log#outcome"}
	for n := range 100 {
		names = append(names, string(storyPlaceholder.At(kv.Timestamp(n))), "log#"+strconv.Itoa(n))
	}
	return strings.NewReplacer(names...).Replace(output)
}
