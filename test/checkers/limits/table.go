// Package limits lets a seed shrink the product's pages, batches, buffers, caches, queues and
// periods, so that small workloads reach the code behind them.
//
//	limits.txt ──► Rewrite ──► an overlay, in which the listed constants are variables
//	     └───────► Choose(seed) ──► the environment ──► chosen.Value, in every process of a run
//
// The product's source is not changed, so production builds keep their constants. The command in
// test/checkers/limits/run builds the overlay and runs the checkers on it.
package limits

import (
	_ "embed"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
)

//go:embed limits.txt
var tableText string

// Table is the content of limits.txt.
type Table struct {
	constants map[string]string // maps DIRECTORY.NAME to itself, or to its group
	choices   []choice
}

// choice is the range of one constant, or of a group's divisor.
type choice struct {
	name        string
	least, most int64
	duration    bool
	scaled      bool
}

// Load parses limits.txt.
func Load() (*Table, error) { return parse(tableText) }

func parse(text string) (*Table, error) {
	t := &Table{constants: map[string]string{}}
	groups := map[string]bool{}
	dir := ""
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		var err error
		switch words := strings.Fields(line); {
		case len(words) == 0:
		case len(words) == 1 && words[0][0] == '[':
			dir = strings.Trim(words[0], "[]")
		case len(words) == 3 && words[0][0] == '/':
			groups[words[0]] = true
			err = t.addChoice(choice{name: words[0]}, words[1], words[2])
		case len(words) == 2 && groups[words[1]]:
			t.constants[dir+"."+words[0]] = words[1]
		case len(words) == 3, len(words) == 4 && words[3] == "scaled":
			name := dir + "." + words[0]
			if !strings.HasPrefix(dir, "kvd.") { // Python needs no rewriting
				t.constants[name] = name
			}
			err = t.addChoice(choice{name: name, scaled: len(words) == 4}, words[1], words[2])
		default:
			err = fmt.Errorf("%s has neither a range nor a known group", words[0])
		}
		if err != nil {
			return nil, fmt.Errorf("limits.txt:%d: %w", i+1, err)
		}
	}
	return t, nil
}

func (t *Table) addChoice(c choice, least, most string) (err error) {
	if c.least, c.duration, err = chosen.Parse(least); err != nil {
		return err
	}
	if c.most, _, err = chosen.Parse(most); err != nil {
		return err
	}
	if c.most < c.least {
		return fmt.Errorf("the range of %s is empty", c.name)
	}
	t.choices = append(t.choices, c)
	return nil
}

// Choose returns the words of chosen.Variable for a seed. Some seeds shrink few limits and others
// many, because one small limit can hide the code behind another. Each value depends only on the
// seed and its own line, so a seed survives changes to the rest of the table. scale is the factor
// for the lines that are marked as scaled.
func (t *Table) Choose(seed uint64, scale int64) (words []string) {
	share := 0.1 + 0.5*rand.New(rand.NewPCG(seed, 0)).Float64()
	for _, c := range t.choices {
		r := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(c.name)))))
		if r.Float64() >= share {
			continue
		}
		n := c.draw(r)
		if c.scaled {
			n *= scale
		}
		if c.duration {
			words = append(words, fmt.Sprint(c.name, "=", time.Duration(n).Truncate(time.Duration(c.least))))
		} else {
			words = append(words, fmt.Sprint(c.name, "=", n))
		}
	}
	return words
}

// draw favors the least value, and otherwise makes each order of magnitude equally likely.
func (c choice) draw(r *rand.Rand) int64 {
	if r.IntN(4) == 0 {
		return c.least
	}
	ratio := float64(c.most+1) / float64(c.least)
	return min(int64(float64(c.least)*math.Pow(ratio, r.Float64())), c.most)
}
